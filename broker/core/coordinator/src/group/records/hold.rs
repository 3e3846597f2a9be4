//! The record of a hold after a reset, which is goatQ's own. It needs `Gate::GroupReset`.
//!
//! None of Kafka's records can carry a hold: the members that rejoin replace those of the group and of its offsets,
//! and compaction then drops the older ones. Kafka's loader and tools skip a record type that they do not know.

use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::{Message, Versioned};

use super::GroupRecord;
use super::codec::{decode_error, read, write};
use crate::group::state::millis;
use crate::own::own;
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Far above Kafka's key versions.
pub(super) const KEY: i16 = 10_000;
const VALUE: i16 = 0;

#[derive(Debug, Clone, Message)]
#[message(versions = "10000")]
struct HoldKey {
    group: ByteString,
    /// Empty for the commits without a member.
    member: ByteString,
}

#[derive(Debug, Clone, Message)]
#[message(versions = "0", flexible = "0+")]
struct HoldValue {
    timeout_ms: i32,
}

pub(super) fn encode(
    group: &ByteString,
    member: &ByteString,
    timeout: Option<Duration>,
) -> Result<EncodedRecord, RecordError> {
    let key = write("hold key", &HoldKey { group: group.clone(), member: member.clone() }, KEY)?;
    let value = timeout.map(|timeout| HoldValue { timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX) });
    let value = value.map(|value| write("hold", &value, VALUE)).transpose()?;
    Ok(EncodedRecord { key, value })
}

pub(super) fn decode(key: Bytes, value: Option<&Bytes>) -> Result<GroupRecord, RecordError> {
    let key = HoldKey::from_bytes(key, KEY).map_err(decode_error("hold key"))?;
    let value: Option<HoldValue> = read(value)?;
    let timeout = value.map(|value| millis(value.timeout_ms));
    Ok(GroupRecord::Hold { group: own(&key.group), member: own(&key.member), timeout })
}
