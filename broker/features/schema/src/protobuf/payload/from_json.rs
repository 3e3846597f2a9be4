//! Encodes a message from Protobuf's JSON mapping. It stores each value as given, or names the field and refuses.
//!
//! Fields and map entries have a fixed order. Equal keys of records must have equal bytes, or they would go to different
//! partitions. The limit on the depth of the JSON bounds the recursion.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use prost::encoding::encode_key;
use prost_reflect::{Cardinality, DynamicMessage, Kind, MessageDescriptor};

use super::check::{Member, describe, field_name};
use super::pool::{NULL_VALUE, Traits};
use super::{ANY_TYPE_URL, ANY_VALUE, Form, invalid, scalar, within};
use crate::InvalidValue;
use crate::document::{Document, Syntax};
use crate::protobuf::wire::{self, Raw};

type Encoded = Result<Vec<u8>, InvalidValue>;

pub(super) fn encode(traits: &Traits, message: &MessageDescriptor, json: &str) -> Encoded {
    let value = Document::parse(json, Syntax::UniqueKeys).map_err(|error| invalid(error.to_string()))?;
    Encoder { traits }.message(message, &value)
}

struct Encoder<'a> {
    traits: &'a Traits,
}

impl Encoder<'_> {
    fn message(&self, message: &MessageDescriptor, value: &Document) -> Encoded {
        match (Form::of(message), value) {
            (Form::Fields, Document::Object(object)) => self.fields(message, object.iter().collect()),
            (Form::Any, Document::Object(object)) => self.any(message, object.iter().collect()),
            (Form::OnlyField, _) => self.field(message, 1, value),
            (Form::Value, _) => {
                let number = match value {
                    Document::Null => 1,
                    Document::Number(_) => 2,
                    Document::String(_) => 3,
                    Document::Bool(_) => 4,
                    Document::Object(_) => 5,
                    Document::Array(_) => 6,
                };
                self.field(message, number, value)
            }
            (Form::Text, Document::String(text)) => from_text(message, text),
            _ => Err(expected(message)),
        }
    }

    fn fields(&self, message: &MessageDescriptor, members: Vec<(&str, &Document)>) -> Encoded {
        let mut fields = BTreeMap::new();
        let mut oneofs = BTreeSet::new();
        for (key, value) in members {
            let refuse = |reason: String| within(key, invalid(reason));
            let field = message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key));
            let number = field.as_ref().map(|field| field.number());
            let number = number.or_else(|| Some(message.get_extension_by_json_name(key)?.number()));
            let number = number.ok_or_else(|| refuse(format!("{} has no such field", message.full_name())))?;
            if *value == Document::Null && !Member::find(message, number).is_some_and(holds_null) {
                continue;
            }
            let bytes =
                self.field(message, number, value).map_err(|error| under(&field_name(message, number), error))?;
            if fields.insert(number, bytes).is_some() {
                return Err(refuse("the field is also given by its other name; keep one".to_owned()));
            }
            if let Some(oneof) = field.and_then(|field| field.containing_oneof())
                && !oneofs.insert(oneof.name().to_owned())
            {
                return Err(refuse(format!("another field of the oneof {} is set; keep one", oneof.name())));
            }
        }
        Ok(fields.into_values().flatten().collect())
    }

    fn field(&self, message: &MessageDescriptor, number: u32, value: &Document) -> Encoded {
        let member = Member::find(message, number).ok_or_else(|| expected(message))?;
        match &member.kind {
            _ if member.cardinality != Cardinality::Repeated => self.single(message, number, &member, value),
            Kind::Message(entry) if entry.is_map_entry() => self.map(number, entry, value),
            _ => self.list(message, number, &member, value),
        }
    }

    fn single(&self, message: &MessageDescriptor, number: u32, member: &Member, value: &Document) -> Encoded {
        let mut out = Vec::new();
        if let Kind::Message(child) = &member.kind {
            let bytes = self.message(child, value)?;
            wire::put(&mut out, number, if member.is_group { Raw::Group(&bytes) } else { Raw::Delimited(&bytes) });
            return Ok(out);
        }
        let bytes = scalar::encode(self.traits, &member.kind, value)?;
        if bytes.iter().any(|&byte| byte != 0) || !self.traits.omits_zero(message.full_name(), number) {
            encode_key(number, member.kind.wire_type(), &mut out);
            out.extend(bytes);
        }
        Ok(out)
    }

    fn list(&self, message: &MessageDescriptor, number: u32, member: &Member, value: &Document) -> Encoded {
        let items =
            value.as_array().ok_or_else(|| invalid(format!("expected an array of {}", describe(&member.kind))))?;
        let is_packed = match message.get_field(number) {
            Some(field) => field.is_packed(),
            None => message.get_extension(number).is_some_and(|field| field.is_packed()),
        };
        let mut out = Vec::new();
        for (index, item) in items.iter().enumerate() {
            let bytes = if is_packed {
                scalar::encode(self.traits, &member.kind, item)
            } else {
                self.single(message, number, member, item)
            };
            out.extend(bytes.map_err(|error| under(&format!("[{index}]"), error))?);
        }
        Ok(if is_packed && !items.is_empty() { delimited(number, &out) } else { out })
    }

    /// An error gives the position of the entry, because its key is data.
    fn map(&self, number: u32, entry: &MessageDescriptor, value: &Document) -> Encoded {
        let object = value.as_object().ok_or_else(|| invalid("expected an object"))?;
        let mut keys = BTreeSet::new();
        let mut entries = BTreeSet::new();
        for (index, (key, value)) in object.iter().enumerate() {
            let at = |part, error| under(&format!("[{index}].{part}"), error);
            let key = match (entry.map_entry_key_field().kind(), key.parse()) {
                (Kind::Bool, Ok(flag)) => Document::Bool(flag),
                _ => Document::from(key),
            };
            let mut bytes = self.field(entry, 1, &key).map_err(|error| at("key", error))?;
            if !keys.insert(bytes.clone()) {
                return Err(at("key", invalid("an earlier key is the same number; keep one")));
            }
            bytes.extend(self.field(entry, 2, value).map_err(|error| at("value", error))?);
            entries.insert(delimited(number, &bytes));
        }
        Ok(entries.into_iter().flatten().collect())
    }

    fn any(&self, any: &MessageDescriptor, mut members: Vec<(&str, &Document)>) -> Encoded {
        if members.is_empty() {
            return Ok(Vec::new());
        }
        let position = members.iter().position(|(key, _)| *key == "@type");
        let url = position.and_then(|position| members.remove(position).1.as_str()).unwrap_or_default();
        let content = url.rsplit_once('/').and_then(|(_, name)| any.parent_pool().get_message_by_name(name));
        let content = content.ok_or_else(|| {
            within("@type", invalid("expected the URL of a message that the schema declares or imports"))
        })?;
        // Some libraries also write an `Empty` under "value".
        let is_plain = Form::of(&content) == Form::Fields;
        let bytes = match members[..] {
            [("value", value)] if !is_plain || content.full_name() == "google.protobuf.Empty" => {
                self.message(&content, value).map_err(|error| under("value", error))?
            }
            _ if is_plain => self.fields(&content, members)?,
            _ => return Err(invalid("an Any of this type has the keys @type and value, and no others")),
        };
        let mut out = delimited(ANY_TYPE_URL, url.as_bytes());
        if !bytes.is_empty() {
            wire::put(&mut out, ANY_VALUE, Raw::Delimited(&bytes));
        }
        Ok(out)
    }
}

/// Encodes a timestamp, a duration or a field mask.
fn from_text(message: &MessageDescriptor, text: &str) -> Encoded {
    const NANOSECOND_DIGITS: usize = 9;
    let parsed = DynamicMessage::deserialize(message.clone(), serde_json::Value::from(text));
    let parsed = parsed.map_err(|_| expected(message))?;
    let fraction = text.split_once('.').unwrap_or_default().1.bytes().take_while(u8::is_ascii_digit);
    if fraction.skip(NANOSECOND_DIGITS).any(|digit| digit != b'0') {
        return Err(invalid("the time is finer than nanoseconds; round it"));
    }
    if text.split(':').nth(2).is_some_and(|seconds| seconds.starts_with("60")) {
        return Err(invalid("a timestamp has no leap seconds; use the second before or after"));
    }
    Ok(parsed.encode_to_vec())
}

/// For other fields, null means that they are not set.
fn holds_null(member: Member) -> bool {
    match member.kind {
        _ if member.cardinality == Cardinality::Repeated => false,
        Kind::Message(message) => Form::of(&message) == Form::Value,
        Kind::Enum(item) => item.full_name() == NULL_VALUE,
        _ => false,
    }
}

fn delimited(number: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    wire::put(&mut out, number, Raw::Delimited(content));
    out
}

fn expected(message: &MessageDescriptor) -> InvalidValue {
    invalid(format!("expected {} in Protobuf's JSON mapping", message.full_name()))
}

/// Like [`within`], but no dot precedes an index.
fn under(step: &str, error: InvalidValue) -> InvalidValue {
    match error.field.as_bytes() {
        [b'[', b'0'..=b'9', ..] => InvalidValue { field: format!("{step}{}", error.field), ..error },
        _ => within(step, error),
    }
}
