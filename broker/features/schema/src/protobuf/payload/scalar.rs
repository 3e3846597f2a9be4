//! Encodes a number, text or constant from JSON, if its type can hold it without a change.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE, URL_SAFE_NO_PAD};
use prost::encoding::encode_varint;
use prost_reflect::{EnumDescriptor, Kind};

use super::check::describe;
use super::invalid;
use super::pool::{NULL_VALUE, Traits};
use crate::InvalidValue;
use crate::document::{Document, Number, Syntax};

/// Returns what follows the field's key. Only the zero of a type has no bit set.
pub(super) fn encode(traits: &Traits, kind: &Kind, value: &Document) -> Result<Vec<u8>, InvalidValue> {
    exact(traits, kind, value).ok_or_else(|| {
        let name = describe(kind);
        invalid(match kind {
            Kind::Bytes => "expected bytes in base64".to_owned(),
            Kind::Bool | Kind::String | Kind::Enum(_) => format!("expected {name}"),
            _ if number(value).is_some() => format!("{name} cannot hold this number; round it, or use another type"),
            _ => format!("expected {name}"),
        })
    })
}

fn exact(traits: &Traits, kind: &Kind, value: &Document) -> Option<Vec<u8>> {
    let zigzag = |number: i64| varint(((number << 1) ^ (number >> 63)) as u64);
    let delimited = |bytes: &[u8]| [&varint(bytes.len() as u64), bytes].concat();
    Some(match kind {
        Kind::Bool => varint(value.as_bool()?.into()),
        Kind::Int32 => varint(integer::<i32>(value)? as u64),
        Kind::Int64 => varint(integer::<i64>(value)? as u64),
        Kind::Uint32 => varint(integer::<u32>(value)?.into()),
        Kind::Uint64 => varint(integer(value)?),
        Kind::Sint32 => zigzag(integer::<i32>(value)?.into()),
        Kind::Sint64 => zigzag(integer(value)?),
        Kind::Fixed32 => integer::<u32>(value)?.to_le_bytes().into(),
        Kind::Fixed64 => integer::<u64>(value)?.to_le_bytes().into(),
        Kind::Sfixed32 => integer::<i32>(value)?.to_le_bytes().into(),
        Kind::Sfixed64 => integer::<i64>(value)?.to_le_bytes().into(),
        Kind::Float => float(value, Number::as_f32)?.to_le_bytes().into(),
        Kind::Double => float(value, Number::as_f64)?.to_le_bytes().into(),
        Kind::String => delimited(value.as_str()?.as_bytes()),
        Kind::Bytes => {
            let alphabets = [&STANDARD, &STANDARD_NO_PAD, &URL_SAFE, &URL_SAFE_NO_PAD];
            delimited(&alphabets.into_iter().find_map(|alphabet| alphabet.decode(value.as_str()?).ok())?)
        }
        Kind::Enum(item) => varint(constant(traits, item, value)? as u64),
        Kind::Message(_) => return None,
    })
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(number, &mut bytes);
    bytes
}

/// A number can stand in quotes.
fn number(value: &Document) -> Option<Number> {
    match value {
        Document::String(text) if text.trim() == text => {
            Document::parse(text, Syntax::Strict).ok()?.as_number().cloned()
        }
        _ => value.as_number().cloned(),
    }
}

/// Also reads `1.0` and `1e3`.
fn integer<T: TryFrom<i128>>(value: &Document) -> Option<T> {
    if let Some(plain) = value.as_str().and_then(|text| text.parse::<i128>().ok()) {
        return plain.try_into().ok();
    }
    let number = number(value)?;
    let (digits, power) = number.significant_digits();
    let scale = 10_i128.checked_pow(power.try_into().ok()?)?;
    let magnitude = format!("0{digits}").parse::<i128>().ok()?.checked_mul(scale)?;
    T::try_from(if number.as_f64() < 0.0 { -magnitude } else { magnitude }).ok()
}

fn float<T>(value: &Document, nearest: fn(&Number) -> T) -> Option<T>
where
    T: Copy + Into<f64> + std::str::FromStr + std::fmt::LowerExp,
{
    if let Some(word @ ("NaN" | "Infinity" | "-Infinity")) = value.as_str() {
        return word.parse().ok();
    }
    let number = number(value)?;
    let nearest = nearest(&number);
    // Many languages print a float with the digits of a double.
    let double: f64 = nearest.into();
    (double.is_finite() && (number.is_kept_by(nearest) || number.is_kept_by(double))).then_some(nearest)
}

fn constant(traits: &Traits, item: &EnumDescriptor, value: &Document) -> Option<i32> {
    let is_null = item.full_name() == NULL_VALUE;
    if is_null && *value == Document::Null {
        return Some(0);
    }
    // The reader of a closed enum would drop an unknown number.
    let is_open = !is_null && !traits.closed_enums.contains(item.full_name());
    match value.as_str().and_then(|name| item.get_value_by_name(name)) {
        Some(constant) => Some(constant.number()),
        None => integer(value).filter(|&number| is_open || item.get_value(number).is_some()),
    }
}
