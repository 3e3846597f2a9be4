//! Protobuf's binary encoding, without a schema.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

use crate::limits::MAX_DEPTH;

#[derive(Clone, Copy)]
pub(super) enum Raw<'a> {
    Varint(u64),
    Fixed32(&'a [u8]),
    Fixed64(&'a [u8]),
    Delimited(&'a [u8]),
    /// The fields between a group's start and end.
    Group(&'a [u8]),
}

pub(super) struct Malformed {
    /// The field, if its number could be read.
    pub(super) number: Option<u32>,
    pub(super) reason: &'static str,
}

/// Returns the fields of a message with their numbers. The first error ends them.
pub(super) fn fields(mut bytes: &[u8]) -> impl Iterator<Item = Result<(u32, Raw<'_>), Malformed>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let field = key(&mut bytes).map_err(|reason| Malformed { number: None, reason }).and_then(|(number, kind)| {
            let raw = value(&mut bytes, number, kind, 0);
            raw.map(|raw| (number, raw)).map_err(|reason| Malformed { number: Some(number), reason })
        });
        if field.is_err() {
            bytes = &[];
        }
        Some(field)
    })
}

fn key(bytes: &mut &[u8]) -> Result<(u32, WireType), &'static str> {
    decode_key(bytes).map_err(|_| "the data has no valid field number and wire type")
}

pub(super) fn varint(bytes: &mut &[u8]) -> Result<u64, &'static str> {
    decode_varint(bytes).map_err(|_| "a varint is truncated or too long")
}

fn value<'a>(bytes: &mut &'a [u8], number: u32, kind: WireType, depth: usize) -> Result<Raw<'a>, &'static str> {
    match kind {
        WireType::Varint => varint(bytes).map(Raw::Varint),
        WireType::ThirtyTwoBit => take(bytes, 4).map(Raw::Fixed32),
        WireType::SixtyFourBit => take(bytes, 8).map(Raw::Fixed64),
        WireType::LengthDelimited => varint(bytes).and_then(|length| take(bytes, length)).map(Raw::Delimited),
        WireType::StartGroup if depth == MAX_DEPTH => Err("groups are nested too deeply"),
        WireType::StartGroup => group(bytes, number, depth + 1).map(Raw::Group),
        WireType::EndGroup => Err("a group ends that did not start"),
    }
}

fn take<'a>(bytes: &mut &'a [u8], length: u64) -> Result<&'a [u8], &'static str> {
    let parts = usize::try_from(length).ok().and_then(|length| bytes.split_at_checked(length));
    let (taken, rest) = parts.ok_or("the data ends within this field")?;
    *bytes = rest;
    Ok(taken)
}

fn group<'a>(bytes: &mut &'a [u8], number: u32, depth: usize) -> Result<&'a [u8], &'static str> {
    let start = *bytes;
    loop {
        let content = &start[..start.len() - bytes.len()];
        match key(bytes)? {
            (inner, WireType::EndGroup) if inner == number => return Ok(content),
            (inner, kind) => value(bytes, inner, kind, depth)?,
        };
    }
}

pub(super) fn put(out: &mut Vec<u8>, number: u32, raw: Raw<'_>) {
    let (kind, content) = match raw {
        Raw::Varint(_) => (WireType::Varint, &[][..]),
        Raw::Fixed32(content) => (WireType::ThirtyTwoBit, content),
        Raw::Fixed64(content) => (WireType::SixtyFourBit, content),
        Raw::Delimited(content) => (WireType::LengthDelimited, content),
        Raw::Group(content) => (WireType::StartGroup, content),
    };
    encode_key(number, kind, out);
    match raw {
        Raw::Varint(value) => encode_varint(value, out),
        Raw::Delimited(_) => encode_varint(content.len() as u64, out),
        _ => {}
    }
    out.extend_from_slice(content);
    if kind == WireType::StartGroup {
        encode_key(number, WireType::EndGroup, out);
    }
}
