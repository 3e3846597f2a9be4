//! Confluent's message indexes, which begin a payload and select one of the schema's messages.
//!
//! They are zigzag varints: a count, and then a position among the messages of each level. A single 0 selects the first
//! message.

use prost::encoding::encode_varint;

use super::invalid;
use crate::InvalidValue;
use crate::protobuf::names::join;
use crate::protobuf::syntax::{File, Message};
use crate::protobuf::wire;

/// Returns the full name of the selected message, and the rest of the payload.
pub(in crate::protobuf) fn read<'a>(file: &File, mut payload: &'a [u8]) -> Result<(String, &'a [u8]), InvalidValue> {
    let mut next = || match wire::varint(&mut payload) {
        Ok(zigzag) if zigzag % 2 == 0 => Ok(usize::try_from(zigzag / 2).unwrap_or(usize::MAX)),
        _ => Err(invalid("the payload does not begin with message indexes; use a Protobuf serializer for registries")),
    };
    let count = next()?;
    let mut name = file.package.clone();
    let mut level = &file.messages;
    for _ in 0..count.max(1) {
        let index = if count == 0 { 0 } else { next()? };
        let message = level.get(index).ok_or_else(|| invalid("the message indexes select no message of the schema"))?;
        (name, level) = (join(&name, &message.name), &message.messages);
    }
    Ok((name, payload))
}

/// Returns the full name and the indexes of a message, or of the first one. The name may omit the package.
pub(in crate::protobuf) fn write(file: &File, message: Option<&str>) -> Result<(String, Vec<u8>), InvalidValue> {
    let first = file.messages.first().ok_or_else(|| invalid("the schema has no message"))?;
    let name = message.unwrap_or(&first.name).trim_start_matches('.');
    let in_package = name.strip_prefix(&file.package).and_then(|rest| rest.strip_prefix('.'));
    let found = in_package.into_iter().chain([name]).find_map(|local| Some((local, find(&file.messages, local)?)));
    let (local, indexes) = found.ok_or_else(|| {
        let known: Vec<_> = file.messages.iter().map(|message| message.name.as_str()).collect();
        invalid(format!("the schema has no message {name}; it has {}", known.join(", ")))
    })?;
    let mut bytes = Vec::new();
    let numbers = if indexes == [0] { indexes } else { [vec![indexes.len()], indexes].concat() };
    numbers.into_iter().for_each(|number| encode_varint(number as u64 * 2, &mut bytes));
    Ok((join(&file.package, local), bytes))
}

fn find(mut level: &[Message], name: &str) -> Option<Vec<usize>> {
    let step = |part| {
        let index = level.iter().position(|message| message.name == part)?;
        level = &level[index].messages;
        Some(index)
    };
    name.split('.').map(step).collect()
}
