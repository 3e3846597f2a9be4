//! The value of a field that a message does not set.

use prost_reflect::{FieldDescriptor, Kind, Value};

use super::pool::Traits;
use crate::protobuf::number;

/// Returns `None` for a field that tells "not set" from zero, unless it declares a default.
pub(super) fn of(traits: &Traits, field: &FieldDescriptor) -> Option<Value> {
    let kind = field.kind();
    let is_implicit =
        kind.as_message().is_none() && traits.omits_zero(field.parent_message().full_name(), field.number());
    if is_implicit || field.is_list() || field.is_map() {
        return Some(Value::default_value_for_field(field));
    }
    parse(&kind, traits.defaults.get(field.full_name())?)
}

fn parse(kind: &Kind, text: &str) -> Option<Value> {
    let integer = number::literal(text);
    let float = || text.parse::<f64>().ok().or(integer.map(|integer| integer as f64));
    Some(match kind {
        Kind::Bool => Value::Bool(text == "true"),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer?.try_into().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer?.try_into().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer?.try_into().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer?.try_into().ok()?),
        Kind::Float => Value::F32(float()? as f32),
        Kind::Double => Value::F64(float()?),
        Kind::String => Value::String(text.to_owned()),
        Kind::Bytes => Value::Bytes(unescape(text)?.into()),
        Kind::Enum(item) => Value::EnumNumber(item.get_value_by_name(text)?.number()),
        Kind::Message(_) => return None,
    })
}

/// Reads the C escapes that a descriptor has.
fn unescape(mut rest: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        let (byte, length) = match escape.bytes().next()? {
            b'0'..=b'7' => (u8::from_str_radix(escape.get(..3)?, 8).ok()?, 3),
            b'n' => (b'\n', 1),
            b'r' => (b'\r', 1),
            b't' => (b'\t', 1),
            other => (other, 1),
        };
        bytes.extend(plain.bytes().chain([byte]));
        rest = escape.get(length..)?;
    }
    bytes.extend(rest.bytes());
    Some(bytes)
}
