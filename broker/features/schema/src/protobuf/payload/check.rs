//! Checks that bytes are a message, without building its values. This runs for each produced record.

use prost::encoding::WireType;
use prost_reflect::{Cardinality, Kind, MessageDescriptor};

use super::{Codec, any_content, invalid, within};
use crate::limits::MAX_DEPTH;
use crate::protobuf::wire::{self, Raw};
use crate::{InvalidValue, memory};

pub(super) struct Check<'a> {
    pub(super) codec: &'a Codec,
    /// Whether to check the content of an `Any` whose type the schema has.
    pub(super) opens_any: bool,
}

/// A field or an extension.
pub(super) struct Member {
    pub(super) kind: Kind,
    pub(super) cardinality: Cardinality,
    pub(super) is_group: bool,
}

impl Member {
    pub(super) fn find(message: &MessageDescriptor, number: u32) -> Option<Self> {
        match message.get_field(number) {
            Some(field) => {
                Some(Self { kind: field.kind(), cardinality: field.cardinality(), is_group: field.is_group() })
            }
            None => message.get_extension(number).map(|field| Self {
                kind: field.kind(),
                cardinality: field.cardinality(),
                is_group: field.is_group(),
            }),
        }
    }
}

/// The values of the fields that are messages, with their numbers.
type Children<'a> = Vec<(u32, &'a [u8])>;

/// Reserves memory before a long list grows. The limit on depth bounds the short ones.
fn push<T>(list: &mut Vec<T>, item: T) -> Result<(), InvalidValue> {
    const SHORT: usize = 256;
    if list.len() >= SHORT && list.len() == list.capacity() {
        // The list doubles, and sorting it takes as much again.
        memory::reserve(2 * size_of_val(list.as_slice()))?;
    }
    list.push(item);
    Ok(())
}

impl Check<'_> {
    /// Checks one message. It has several `parts` if its field occurs several times and is not repeated.
    pub(super) fn message(
        &self,
        message: &MessageDescriptor,
        parts: &[&[u8]],
        depth: usize,
    ) -> Result<(), InvalidValue> {
        if depth >= MAX_DEPTH {
            return Err(invalid(format!("messages are nested deeper than {MAX_DEPTH} levels")));
        }
        let mut children = self.own_fields(message, parts)?;
        children.sort_by_key(|child| child.0);
        for values in children.chunk_by(|a, b| a.0 == b.0) {
            let number = values[0].0;
            let Some(Member { kind: Kind::Message(child), cardinality, .. }) = Member::find(message, number) else {
                continue;
            };
            if cardinality == Cardinality::Repeated {
                for (index, (_, bytes)) in values.iter().enumerate() {
                    let at = |error| within(&format!("{}[{index}]", field_name(message, number)), error);
                    self.message(&child, &[bytes], depth + 1).map_err(at)?;
                }
            } else {
                let parts: Vec<_> = values.iter().map(|value| value.1).collect();
                self.message(&child, &parts, depth + 1).map_err(|error| within(&field_name(message, number), error))?;
            }
        }
        match self.opens_any.then(|| any_content(message, parts)).flatten() {
            Some((content, bytes)) => self.message(&content, &[bytes], depth + 1),
            None => Ok(()),
        }
    }

    /// Checks everything but the content of nested messages, and returns those.
    fn own_fields<'a>(&self, message: &MessageDescriptor, parts: &[&'a [u8]]) -> Result<Children<'a>, InvalidValue> {
        let at = |number, reason: String| within(&field_name(message, number), invalid(reason));
        let mut children = Vec::new();
        let mut present = Vec::new();
        for field in parts.iter().flat_map(|part| wire::fields(part)) {
            let (number, raw) = field.map_err(|error| match error.number {
                Some(number) => at(number, error.reason.to_owned()),
                None => invalid(error.reason),
            })?;
            let Some(member) = Member::find(message, number) else { continue };
            if let Some(bytes) = value(self.codec, message, &member, raw).map_err(|reason| at(number, reason))? {
                push(&mut children, (number, bytes))?;
            }
            if member.cardinality == Cardinality::Required {
                push(&mut present, number)?;
            }
        }
        present.sort_unstable();
        let required = self.codec.required.get(message.full_name());
        match required.into_iter().flatten().find(|field| present.binary_search(&field.number()).is_err()) {
            Some(missing) => Err(at(missing.number(), "this required field is missing".to_owned())),
            None => Ok(children),
        }
    }
}

/// Checks one value. Returns its bytes if it is a message.
fn value<'a>(
    codec: &Codec,
    parent: &MessageDescriptor,
    member: &Member,
    raw: Raw<'a>,
) -> Result<Option<&'a [u8]>, String> {
    let expected = member.kind.wire_type();
    match (raw, &member.kind) {
        (Raw::Delimited(bytes), Kind::Message(_)) if !member.is_group => return Ok(Some(bytes)),
        (Raw::Group(bytes), Kind::Message(_))
            if member.is_group || codec.traits.proto2_files.contains(parent.parent_file().name()) =>
        {
            return Ok(Some(bytes));
        }
        (_, Kind::Message(_)) if member.is_group => return Err(wrong_wire_type(raw, "a group")),
        (_, Kind::Message(_)) => return Err(wrong_wire_type(raw, "a message")),
        (Raw::Delimited(bytes), Kind::String) => drop(std::str::from_utf8(bytes).map_err(|_| "the text is not UTF-8")?),
        (Raw::Delimited(_), Kind::Bytes) => {}
        (Raw::Delimited(bytes), _) if member.cardinality == Cardinality::Repeated => packed(bytes, expected)?,
        (Raw::Varint(_), _) if expected == WireType::Varint => {}
        (Raw::Fixed32(_), _) if expected == WireType::ThirtyTwoBit => {}
        (Raw::Fixed64(_), _) if expected == WireType::SixtyFourBit => {}
        (_, kind) => return Err(wrong_wire_type(raw, &describe(kind))),
    }
    Ok(None)
}

fn packed(mut bytes: &[u8], item: WireType) -> Result<(), &'static str> {
    let width = match item {
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        _ => {
            while !bytes.is_empty() {
                wire::varint(&mut bytes)?;
            }
            return Ok(());
        }
    };
    if bytes.len().is_multiple_of(width) { Ok(()) } else { Err("the last packed number is truncated") }
}

fn wrong_wire_type(raw: Raw<'_>, expected: &str) -> String {
    let found = match raw {
        Raw::Varint(_) => "a varint",
        Raw::Fixed32(_) => "a 32-bit number",
        Raw::Fixed64(_) => "a 64-bit number",
        Raw::Delimited(_) => "length-delimited bytes",
        Raw::Group(_) => "a group",
    };
    format!("expected {expected}, but the wire type is {found}")
}

pub(super) fn describe(kind: &Kind) -> String {
    match kind {
        Kind::Message(message) => message.full_name().to_owned(),
        Kind::Enum(item) => {
            let wrapper = item.parent_message();
            format!("a constant of {}", wrapper.as_ref().map_or(item.full_name(), MessageDescriptor::full_name))
        }
        scalar => format!("{scalar:?}"),
    }
}

pub(super) fn field_name(message: &MessageDescriptor, number: u32) -> String {
    let field = message.get_field(number).map(|field| field.name().to_owned());
    let extension = || message.get_extension(number).map(|field| field.json_name().to_owned());
    field.or_else(extension).unwrap_or_else(|| number.to_string())
}
