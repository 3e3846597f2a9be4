//! Encodes a message from Protobuf's JSON mapping.

use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::Value;

use super::check::{Member, describe};
use super::{ANY_VALUE, any_content, has_special_json, invalid, within};
use crate::InvalidValue;
use crate::protobuf::wire::{self, Raw};

pub(super) fn encode(message: &MessageDescriptor, json: &str) -> Result<Vec<u8>, InvalidValue> {
    // serde_json refuses more than 128 levels.
    let value: Value =
        serde_json::from_str(json).map_err(|error| invalid(format!("the value is not JSON: {error}")))?;
    match DynamicMessage::deserialize(message.clone(), &mut serde_json::Deserializer::from_str(json)) {
        Ok(parsed) => Ok(parsed.encode_to_vec()),
        Err(_) => Err(locate(message, &value)),
    }
}

fn fits(message: &MessageDescriptor, value: &Value) -> bool {
    DynamicMessage::deserialize(message.clone(), value).is_ok()
}

/// Finds the field that does not fit. The errors of `prost-reflect` quote the value and do not name the field.
fn locate(message: &MessageDescriptor, value: &Value) -> InvalidValue {
    let name = message.full_name();
    let Some(object) = value.as_object().filter(|_| !has_special_json(message)) else {
        return invalid(format!("expected {name} in Protobuf's JSON mapping"));
    };
    for (key, value) in object {
        if fits(message, &serde_json::json!({ key: value })) {
            continue;
        }
        return match message.get_field_by_json_name(key).or_else(|| message.get_field_by_name(key)) {
            Some(field) => locate_in_field(&field, value),
            None if key.starts_with('[') => {
                within(key, invalid(format!("{name} has no extension of this name and type")))
            }
            None => within(key, invalid(format!("{name} has no such field"))),
        };
    }
    invalid(format!("several fields of one oneof of {name} are set; keep one"))
}

fn locate_in_field(field: &FieldDescriptor, value: &Value) -> InvalidValue {
    let (name, kind) = (field.name(), field.kind());
    let expected = |what: &str| within(name, invalid(format!("expected {what}")));
    match (&kind, value) {
        (Kind::Message(entry), _) if field.is_map() => {
            let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()].map(|part| part.kind());
            expected(&format!("an object that maps {} to {}", describe(&key), describe(&value)))
        }
        (Kind::Message(child), Value::Array(items)) if field.is_list() => {
            match items.iter().enumerate().find(|(_, item)| !fits(child, item)) {
                Some((index, item)) => within(&format!("{name}[{index}]"), locate(child, item)),
                None => expected("an array without null"),
            }
        }
        _ if field.is_list() => expected(&format!("an array of {}", describe(&kind))),
        (Kind::Message(child), _) => within(name, locate(child, value)),
        _ => expected(&describe(&kind)),
    }
}

/// Orders the entries of every map in a checked message. Equal keys of records must have equal bytes, or they would go
/// to different partitions.
pub(super) fn sort_maps(message: &MessageDescriptor, bytes: &[u8]) -> Vec<u8> {
    let mut fields = Vec::new();
    for (number, raw) in wire::fields(bytes).flatten() {
        let content =
            (number == ANY_VALUE).then(|| any_content(message, &[bytes])).flatten().map(|(content, _)| content);
        let child = content.or_else(|| Member::find(message, number)?.kind.as_message().cloned());
        let mut encoded = Vec::new();
        match (raw, &child) {
            (Raw::Delimited(bytes), Some(child)) => {
                wire::put(&mut encoded, number, Raw::Delimited(&sort_maps(child, bytes)));
            }
            (Raw::Group(bytes), Some(child)) => wire::put(&mut encoded, number, Raw::Group(&sort_maps(child, bytes))),
            _ => wire::put(&mut encoded, number, raw),
        }
        fields.push((child.is_some_and(|child| child.is_map_entry()).then_some(number), encoded));
    }
    for entries in fields.chunk_by_mut(|a, b| a.0.is_some() && a.0 == b.0) {
        entries.sort();
    }
    fields.into_iter().flat_map(|(_, encoded)| encoded).collect()
}
