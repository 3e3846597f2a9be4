//! Prints a message in Protobuf's JSON mapping.
//!
//! `prost-reflect` prints maps in hash order, so it is given only the well-known types. Their maps are sorted.

use std::fmt::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MapKey, ReflectMessage as _, Value};

use super::pool::NULL_VALUE;
use super::{ANY, ANY_TYPE_URL, any_content, has_special_json, invalid, within};
use crate::InvalidValue;

/// Field names make JSON far longer than its payload.
const MAX_JSON_BYTES: usize = 64 << 20;

type Done = Result<(), InvalidValue>;

pub(super) fn print(message: &DynamicMessage) -> Result<String, InvalidValue> {
    let mut json = Json(String::new());
    json.message(message)?;
    Ok(json.0)
}

struct Json(String);

impl Json {
    fn message(&mut self, message: &DynamicMessage) -> Done {
        let descriptor = message.descriptor();
        if descriptor.full_name() != ANY && has_special_json(&descriptor) {
            let is_invalid = |_| invalid(format!("the value is not a valid {}", descriptor.full_name()));
            self.0 += &serde_json::to_string(message).map_err(is_invalid)?;
            return Ok(());
        }
        self.0.push('{');
        if descriptor.full_name() == ANY { self.any(message) } else { self.fields(message) }?;
        self.0.push('}');
        Ok(())
    }

    fn fields(&mut self, message: &DynamicMessage) -> Done {
        for (field, value) in message.fields() {
            self.key(field.json_name());
            self.value(value, &field.kind()).map_err(|error| within(field.name(), error))?;
        }
        for (field, value) in message.extensions() {
            self.key(field.json_name());
            self.value(value, &field.kind()).map_err(|error| within(field.json_name(), error))?;
        }
        Ok(())
    }

    fn any(&mut self, any: &DynamicMessage) -> Done {
        let encoded = any.encode_to_vec();
        if encoded.is_empty() {
            return Ok(());
        }
        let (descriptor, bytes) = any_content(&any.descriptor(), &[&encoded])
            .ok_or_else(|| invalid("this Any holds a type that the schema neither declares nor imports"))?;
        let content = DynamicMessage::decode(descriptor.clone(), bytes).map_err(|error| invalid(error.to_string()))?;
        self.key("@type");
        self.string(any.get_field_by_number(ANY_TYPE_URL).as_deref().and_then(Value::as_str).unwrap_or_default());
        if has_special_json(&descriptor) {
            self.key("value");
            return self.message(&content);
        }
        self.fields(&content)
    }

    fn value(&mut self, value: &Value, kind: &Kind) -> Done {
        if self.0.len() > MAX_JSON_BYTES {
            return Err(invalid(format!("the message has more than {MAX_JSON_BYTES} bytes as JSON")));
        }
        match (value, kind) {
            (Value::Message(message), _) => self.message(message)?,
            (Value::List(items), _) => {
                self.0.push('[');
                for item in items {
                    self.separate();
                    self.value(item, kind)?;
                }
                self.0.push(']');
            }
            (Value::Map(map), Kind::Message(entry)) => {
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_by_key(|entry| entry.0);
                self.0.push('{');
                for (key, value) in entries {
                    self.key(&key_text(key));
                    self.value(value, &entry.map_entry_value_field().kind())?;
                }
                self.0.push('}');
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
                match item.get_value(*number) {
                    Some(constant) => self.string(constant.name()),
                    None => self.plain(number),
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
        let _ = write!(self.0, "{value}");
    }

    fn string(&mut self, text: &str) {
        self.plain(&serde_json::Value::from(text));
    }

    fn key(&mut self, key: &str) {
        self.separate();
        self.string(key);
        self.0.push(':');
    }

    fn separate(&mut self) {
        if !self.0.ends_with(['{', '[']) {
            self.0.push(',');
        }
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
