//! Prints a message in Protobuf's JSON mapping.
//!
//! `prost-reflect` prints maps in hash order, so it is given only some well-known types, whose maps it sorts.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value};

use super::check::Member;
use super::pool::{NULL_VALUE, Traits};
use super::{ANY_TYPE_URL, Form, any_content, defaults, invalid, within};
use crate::protobuf::wire::{self, Raw};
use crate::{InvalidValue, View};

/// Field names make JSON far longer than its payload.
const MAX_JSON_BYTES: usize = 64 << 20;
/// Limits the declared fields of all the messages in a payload, which a search visits for their defaults.
const MAX_DECLARED_FIELDS: usize = 4 << 20;

type Done = Result<(), InvalidValue>;

/// Prints a checked message.
pub(super) fn print(
    traits: &Traits,
    message: &MessageDescriptor,
    bytes: &[u8],
    view: Option<&dyn View>,
) -> Result<String, InvalidValue> {
    let mut json = Json { text: String::new(), traits, view, declared_fields: 0 };
    json.message(&decode(message, bytes)?)?;
    Ok(json.text)
}

fn decode(message: &MessageDescriptor, bytes: &[u8]) -> Result<DynamicMessage, InvalidValue> {
    DynamicMessage::decode(message.clone(), bytes)
        .or_else(|_| DynamicMessage::decode(message.clone(), with_declared_framing(message, bytes).as_slice()))
        .map_err(|error| invalid(error.to_string()))
}

/// Rewrites the groups that the schema has as messages. The check has bounded the depth.
fn with_declared_framing(message: &MessageDescriptor, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, raw) in wire::fields(bytes).flatten() {
        match (raw, Member::find(message, number)) {
            (Raw::Group(bytes) | Raw::Delimited(bytes), Some(Member { kind: Kind::Message(child), is_group, .. })) => {
                let bytes = with_declared_framing(&child, bytes);
                wire::put(&mut out, number, if is_group { Raw::Group(&bytes) } else { Raw::Delimited(&bytes) });
            }
            _ => wire::put(&mut out, number, raw),
        }
    }
    out
}

/// Negative zero is a value of its own.
fn is_zero(value: &Value, kind: &Kind) -> bool {
    match value {
        Value::F32(number) => number.to_bits() == 0,
        Value::F64(number) => number.to_bits() == 0,
        Value::EnumNumber(number) => *number == 0,
        Value::Message(_) | Value::List(_) | Value::Map(_) => false,
        _ => value.is_default(kind),
    }
}

struct Json<'a> {
    text: String,
    traits: &'a Traits,
    view: Option<&'a dyn View>,
    declared_fields: usize,
}

impl Json<'_> {
    fn message(&mut self, message: &DynamicMessage) -> Done {
        let descriptor = message.descriptor();
        let not_valid = || invalid(format!("the value is not a valid {}", descriptor.full_name()));
        match Form::of(&descriptor) {
            Form::OnlyField => {
                let field = descriptor.get_field(1).ok_or_else(not_valid)?;
                self.value(&message.get_field(&field), &field.kind())?;
            }
            Form::Value | Form::Text => self.text += &serde_json::to_string(message).map_err(|_| not_valid())?,
            form @ (Form::Fields | Form::Any) => {
                self.text.push('{');
                if form == Form::Any { self.any(message) } else { self.fields(message) }?;
                self.text.push('}');
            }
        }
        Ok(())
    }

    fn fields(&mut self, message: &DynamicMessage) -> Done {
        if let Some(view) = self.view {
            self.fields_with_defaults(message, view)?;
        } else {
            for (field, value) in message.fields() {
                if !self.is_omitted(&field, value) {
                    self.field(&field, value)?;
                }
            }
        }
        for (field, value) in message.extensions() {
            self.key(field.json_name());
            self.value(value, &field.kind()).map_err(|error| within(field.json_name(), error))?;
        }
        Ok(())
    }

    fn field(&mut self, field: &FieldDescriptor, value: &Value) -> Done {
        for name in names(field, self.view).into_iter().flatten() {
            self.key(name);
            self.value(value, &field.kind()).map_err(|error| within(field.name(), error))?;
        }
        Ok(())
    }

    fn is_omitted(&self, field: &FieldDescriptor, value: &Value) -> bool {
        is_zero(value, &field.kind()) && self.traits.omits_zero(field.parent_message().full_name(), field.number())
    }

    /// Prints each default that the view reads where the field would be if it were set.
    fn fields_with_defaults(&mut self, message: &DynamicMessage, view: &dyn View) -> Done {
        let descriptor = message.descriptor();
        self.declared_fields += descriptor.fields().len();
        if self.declared_fields > MAX_DECLARED_FIELDS {
            return Err(invalid(format!("a filter reads up to {MAX_DECLARED_FIELDS} fields, set or not")));
        }
        for field in descriptor.fields() {
            if message.has_field(&field) && !self.is_omitted(&field, &message.get_field(&field)) {
                self.field(&field, &message.get_field(&field))?;
                continue;
            }
            let Some(default) = defaults::of(self.traits, &field) else { continue };
            for name in names(&field, self.view).into_iter().flatten() {
                let key_start = self.text.len();
                self.key(name);
                let value_start = self.text.len();
                self.value(&default, &field.kind())?;
                if !view.reads_default(name, &self.text[value_start..]) {
                    self.text.truncate(key_start);
                }
            }
        }
        Ok(())
    }

    fn any(&mut self, any: &DynamicMessage) -> Done {
        let encoded = any.encode_to_vec();
        if any.fields().all(|(field, value)| is_zero(value, &field.kind())) {
            return Ok(());
        }
        let (descriptor, bytes) = any_content(&any.descriptor(), &[&encoded])
            .ok_or_else(|| invalid("this Any holds a type that the schema neither declares nor imports"))?;
        let content = decode(&descriptor, bytes)?;
        self.key("@type");
        self.string(any.get_field_by_number(ANY_TYPE_URL).as_deref().and_then(Value::as_str).unwrap_or_default());
        if Form::of(&descriptor) != Form::Fields {
            self.key("value");
            return self.message(&content);
        }
        self.fields(&content)
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Done {
        if self.text.len() > MAX_JSON_BYTES {
            return Err(invalid(format!("the message has more than {MAX_JSON_BYTES} bytes as JSON")));
        }
        match (value, kind) {
            (Value::Message(message), _) => self.message(message)?,
            (Value::List(items), _) => {
                self.text.push('[');
                for item in items {
                    self.separate();
                    self.value(item, kind)?;
                }
                self.text.push(']');
            }
            (Value::Map(map), Kind::Message(entry)) => {
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_by_key(|entry| entry.0);
                self.text.push('{');
                for (key, value) in entries {
                    self.key(&key_text(key));
                    self.value(value, &entry.map_entry_value_field().kind())?;
                }
                self.text.push('}');
            }
            _ => self.scalar(value, kind),
        }
        Ok(())
    }

    fn scalar(&mut self, value: &Value, kind: &Kind) {
        match (value, kind) {
            (Value::Bool(value), _) => self.plain(value),
            (Value::I32(value), _) => self.plain(value),
            (Value::U32(value), _) => self.plain(value),
            (Value::I64(value), _) => self.string(&value.to_string()),
            (Value::U64(value), _) => self.string(&value.to_string()),
            (Value::F32(value), _) => self.float(f64::from(*value), value),
            (Value::F64(value), _) => self.float(*value, value),
            (Value::String(text), _) => self.string(text),
            (Value::Bytes(bytes), _) => self.string(&STANDARD.encode(bytes)),
            (Value::EnumNumber(number), Kind::Enum(item)) if item.full_name() != NULL_VALUE => {
                let as_number = self.view.is_some_and(|view| view.reads_enum_numbers());
                match item.get_value(*number) {
                    Some(constant) if !as_number => self.string(constant.name()),
                    _ => self.plain(number),
                }
            }
            _ => self.plain(&"null"),
        }
    }

    fn float(&mut self, value: f64, shortest: &dyn std::fmt::Debug) {
        match value {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            _ if value.is_nan() => self.string("NaN"),
            _ => self.plain(&format_args!("{shortest:?}")),
        }
    }

    fn plain(&mut self, value: &dyn std::fmt::Display) {
        // Writing to a string cannot fail.
        let _ = write!(self.text, "{value}");
    }

    fn string(&mut self, text: &str) {
        self.plain(&serde_json::Value::from(text));
    }

    fn key(&mut self, key: &str) {
        self.separate();
        self.string(key);
        self.text.push(':');
    }

    fn separate(&mut self) {
        if !self.text.ends_with(['{', '[']) {
            self.text.push(',');
        }
    }
}

/// Returns the field's JSON name, its `.proto` name or both, as the view uses them. No field takes another's JSON name.
fn names<'a>(field: &'a FieldDescriptor, view: Option<&dyn View>) -> [Option<&'a str>; 2] {
    let is_used = |name: &str| view.is_some_and(|view| view.uses_name(name));
    if view.is_some_and(|view| view.reads_proto_names()) {
        [Some(field.name()), None]
    } else if is_used(field.name()) && field.parent_message().get_field_by_json_name(field.name()).is_none() {
        [Some(field.name()), is_used(field.json_name()).then_some(field.json_name())]
    } else {
        [None, Some(field.json_name())]
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
