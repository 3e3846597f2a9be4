//! Encodes and decodes the keys and values that the records of several protocols share.

use std::collections::BTreeSet;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{
    GroupMemberKey, GroupPartKey, StoredPartitions, decode_versioned, encode_versioned,
};
use goatq_protocol::wire::{DecodeError, EncodeError, Versioned};

use crate::group::state::partitions::Partitions;
use crate::own::own;
use crate::runtime::machine::RecordError;

pub(super) fn write<M: Versioned>(what: &'static str, message: &M, version: i16) -> Result<Bytes, RecordError> {
    encode_versioned(message, version).map_err(|error: EncodeError| RecordError { what, why: error.to_string() })
}

pub(super) fn decode_error(what: &'static str) -> impl Fn(DecodeError) -> RecordError {
    move |error| RecordError { what, why: error.to_string() }
}

/// Encodes the key of a consumer or share group record, per group or per member. `version` selects the record type.
pub(super) fn part_key(group: &ByteString, member: Option<&ByteString>, version: i16) -> Result<Bytes, RecordError> {
    let group_id = group.clone();
    match member.cloned() {
        Some(member_id) => write("group member key", &GroupMemberKey { group_id, member_id }, version),
        None => write("group part key", &GroupPartKey { group_id }, version),
    }
}

/// Decodes a per-group key into the group id.
pub(super) fn read_part_key(key: Bytes, version: i16) -> Result<ByteString, RecordError> {
    let key = GroupPartKey::from_bytes(key, version).map_err(decode_error("group part key"))?;
    Ok(own(&key.group_id))
}

/// Decodes a per-member key into the group id and member id.
pub(super) fn read_member_key(key: Bytes, version: i16) -> Result<(ByteString, ByteString), RecordError> {
    let key = GroupMemberKey::from_bytes(key, version).map_err(decode_error("group member key"))?;
    Ok((own(&key.group_id), own(&key.member_id)))
}

pub(super) fn read<M: Versioned>(value: Option<&Bytes>) -> Result<Option<M>, RecordError> {
    let read = value.map(|value| decode_versioned(value.clone()).map(|(_, message)| message)).transpose();
    read.map_err(decode_error("consumer group"))
}

pub(super) fn stored(partitions: &Partitions) -> Vec<StoredPartitions> {
    let topics = partitions.iter();
    let store = |(id, all): (&Uuid, &BTreeSet<i32>)| StoredPartitions {
        topic_id: *id,
        partitions: all.iter().copied().collect(),
        assignment_epochs: None,
    };
    topics.map(store).collect()
}

pub(super) fn partitions(stored: Vec<StoredPartitions>) -> Partitions {
    let topics = stored.into_iter().filter(|topic| !topic.partitions.is_empty());
    topics.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect())).collect()
}
