//! Reads and writes the messages of a schema.

mod check;
mod defaults;
mod from_json;
pub(super) mod indexes;
mod pool;
mod scalar;
mod to_json;

use std::collections::BTreeMap;

use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, MessageDescriptor};

use self::check::Check;
use super::names::Names;
use super::wire::{self, Raw};
use crate::{InvalidSchema, InvalidValue, View};

pub(super) struct Codec {
    pool: DescriptorPool,
    traits: pool::Traits,
    /// By full name, for the messages that have such fields.
    required: BTreeMap<String, Vec<FieldDescriptor>>,
}

impl Codec {
    pub(super) fn new(names: &Names<'_>) -> Result<Self, InvalidSchema> {
        let (pool, traits) = pool::build(names)?;
        let mut required = BTreeMap::new();
        for message in pool.all_messages() {
            let fields: Vec<_> =
                message.fields().filter(|field| field.cardinality() == Cardinality::Required).collect();
            if !fields.is_empty() {
                required.insert(message.full_name().to_owned(), fields);
            }
        }
        Ok(Self { pool, traits, required })
    }

    /// Like a deserializer, it does not look into an `Any`.
    pub(super) fn validate(&self, name: &str, body: &[u8]) -> Result<(), InvalidValue> {
        Check { codec: self, opens_any: false }.message(&self.message(name)?, &[body], 0)
    }

    pub(super) fn decode(&self, name: &str, body: &[u8], view: Option<&dyn View>) -> Result<String, InvalidValue> {
        let message = self.message(name)?;
        Check { codec: self, opens_any: true }.message(&message, &[body], 0)?;
        to_json::print(&self.traits, &message, body, view)
    }

    pub(super) fn encode(&self, name: &str, json: &str) -> Result<Vec<u8>, InvalidValue> {
        let message = self.message(name)?;
        let body = from_json::encode(&self.traits, &message, json)?;
        Check { codec: self, opens_any: true }.message(&message, &[&body], 0)?;
        Ok(body)
    }

    fn message(&self, name: &str) -> Result<MessageDescriptor, InvalidValue> {
        self.pool.get_message_by_name(name).ok_or_else(|| invalid(format!("the schema has no message {name}")))
    }
}

pub(super) fn invalid(reason: impl Into<String>) -> InvalidValue {
    InvalidValue { field: String::new(), reason: reason.into() }
}

/// Puts `step` before the path of an error from within that field.
fn within(step: &str, mut error: InvalidValue) -> InvalidValue {
    error.field = if error.field.is_empty() { step.to_owned() } else { format!("{step}.{}", error.field) };
    error
}

const ANY: &str = "google.protobuf.Any";
const ANY_TYPE_URL: u32 = 1;
const ANY_VALUE: u32 = 2;

/// Returns the type and the bytes of what an `Any` holds, if `message` is one and the schema has that type.
fn any_content<'a>(message: &MessageDescriptor, parts: &[&'a [u8]]) -> Option<(MessageDescriptor, &'a [u8])> {
    if message.full_name() != ANY {
        return None;
    }
    let last = |wanted| {
        let fields = parts.iter().flat_map(|part| wire::fields(part)).flatten();
        let values = fields.filter_map(|field| match field {
            (number, Raw::Delimited(bytes)) if number == wanted => Some(bytes),
            _ => None,
        });
        values.last().unwrap_or_default()
    };
    let (_, name) = std::str::from_utf8(last(ANY_TYPE_URL)).ok()?.rsplit_once('/')?;
    Some((message.parent_pool().get_message_by_name(name)?, last(ANY_VALUE)))
}

/// How the JSON mapping writes a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Fields,
    Any,
    /// As its field 1: a wrapper, a `Struct` or a `ListValue`.
    OnlyField,
    /// As whichever field is set.
    Value,
    Text,
}

impl Form {
    fn of(message: &MessageDescriptor) -> Self {
        match message.full_name().strip_prefix("google.protobuf.").unwrap_or_default() {
            "Any" => Self::Any,
            "BoolValue" | "BytesValue" | "DoubleValue" | "FloatValue" | "Int32Value" | "Int64Value" | "ListValue"
            | "StringValue" | "Struct" | "UInt32Value" | "UInt64Value" => Self::OnlyField,
            "Value" => Self::Value,
            "Duration" | "FieldMask" | "Timestamp" => Self::Text,
            _ => Self::Fields,
        }
    }
}
