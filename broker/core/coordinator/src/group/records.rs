//! `__consumer_offsets` records in Kafka's formats: group metadata (key version 2) and committed offsets (key versions
//! 0 and 1). Each of the other group types has a module of its own, and so have the holds after a reset.

mod codec;
pub(super) mod consumer;
mod hold;
pub(super) mod share;
pub(super) mod streams;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{
    GroupMetadataKey, GroupMetadataValue, MemberMetadata, OffsetCommitKey, OffsetCommitValue, decode_versioned,
    split_version,
};
use goatq_protocol::wire::Versioned;

use crate::own::{own, own_bytes};
use crate::runtime::machine::{EncodedRecord, RecordError};
use codec::{decode_error, write};

/// Key version written for offsets.
const OFFSET_KEY: i16 = 1;
/// Value version written for offsets. An offset with an explicit expiry time requires [`EXPIRING_OFFSET_VALUE`].
const OFFSET_VALUE: i16 = 4;
const EXPIRING_OFFSET_VALUE: i16 = 1;
/// Key version of group metadata.
const GROUP_KEY: i16 = 2;
/// First key version of share groups.
const FIRST_SHARE_KEY: i16 = 10;
/// First key version of streams groups.
const FIRST_STREAMS_KEY: i16 = 17;
/// Value version of group metadata.
const GROUP_VALUE: i16 = 3;

/// A member as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StoredMember {
    pub(crate) id: ByteString,
    pub(crate) instance: Option<ByteString>,
    pub(crate) client_id: ByteString,
    pub(crate) client_host: ByteString,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// The member's metadata for the group's selected protocol.
    pub(crate) subscription: Bytes,
    pub(crate) assignment: Bytes,
}

/// A group generation as stored in the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredGroup {
    pub(crate) protocol_type: Option<ByteString>,
    pub(crate) generation: i32,
    pub(crate) protocol: Option<ByteString>,
    pub(crate) leader: Option<ByteString>,
    /// Wall-clock time at which the group entered the stored state.
    pub(crate) since_ms: Option<i64>,
    pub(crate) members: Vec<StoredMember>,
}

/// A committed offset as stored in the log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredOffset {
    pub(crate) offset: i64,
    /// -1 if unknown.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: ByteString,
    pub(crate) commit_ms: i64,
    /// Expiry time requested by the client, if any. It overrides the group's retention.
    pub(crate) expire_ms: Option<i64>,
    /// All zeros if unknown.
    pub(crate) topic_id: Uuid,
}

/// A group coordinator record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum GroupRecord {
    Group { group: ByteString, value: Option<Arc<StoredGroup>> },
    Offset { group: ByteString, topic: ByteString, partition: i32, value: Option<StoredOffset> },
    Consumer { group: ByteString, change: consumer::Change },
    Share { group: ByteString, change: share::Change },
    Streams { group: ByteString, change: streams::Change },
    Hold { group: ByteString, member: ByteString, timeout: Option<Duration> },
}

impl GroupRecord {
    /// Builds a group tombstone.
    pub(super) fn group_tombstone(group: &ByteString) -> Self {
        Self::Group { group: group.clone(), value: None }
    }

    /// Builds an offset tombstone.
    pub(super) fn offset_tombstone(group: &ByteString, topic: &ByteString, partition: i32) -> Self {
        Self::Offset { group: group.clone(), topic: topic.clone(), partition, value: None }
    }

    /// Encodes the record for the log.
    pub(super) fn encode(&self) -> Result<EncodedRecord, RecordError> {
        match self {
            Self::Group { group, value } => {
                let key = write("group key", &GroupMetadataKey { group: group.clone() }, GROUP_KEY)?;
                let value =
                    value.as_ref().map(|stored| write("group", &stored.to_message(), GROUP_VALUE)).transpose()?;
                Ok(EncodedRecord { key, value })
            }
            Self::Offset { group, topic, partition, value } => {
                let key = OffsetCommitKey { group: group.clone(), topic: topic.clone(), partition: *partition };
                let key = write("offset key", &key, OFFSET_KEY)?;
                let value = value.as_ref().map(StoredOffset::encode).transpose()?;
                Ok(EncodedRecord { key, value })
            }
            Self::Consumer { group, change } => change.encode(group),
            Self::Streams { group, change } => change.encode(group),
            Self::Share { group, change } => change.encode(group),
            Self::Hold { group, member, timeout } => hold::encode(group, member, *timeout),
        }
    }

    /// Decodes a log record into owned data. Returns `None` for unknown record types.
    pub(crate) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self>, RecordError> {
        let (version, body) = split_version(key.clone()).map_err(decode_error("key"))?;
        match version {
            0 | OFFSET_KEY => {
                let key = OffsetCommitKey::from_bytes(body, version).map_err(decode_error("offset key"))?;
                let value = value.map(read_offset).transpose()?;
                let group = own(&key.group);
                let topic = own(&key.topic);
                Ok(Some(Self::Offset { group, topic, partition: key.partition, value }))
            }
            GROUP_KEY => {
                let key = GroupMetadataKey::from_bytes(body, version).map_err(decode_error("group key"))?;
                let value = value.map(read_group).transpose()?.map(Arc::new);
                Ok(Some(Self::Group { group: own(&key.group), value }))
            }
            hold::KEY => hold::decode(body, value).map(Some),
            FIRST_STREAMS_KEY.. => {
                Ok(streams::Change::decode(version, body, value)?
                    .map(|(group, change)| Self::Streams { group, change }))
            }
            FIRST_SHARE_KEY..FIRST_STREAMS_KEY => {
                Ok(share::Change::decode(version, body, value)?.map(|(group, change)| Self::Share { group, change }))
            }
            _ => {
                Ok(consumer::Change::decode(version, body, value)?
                    .map(|(group, change)| Self::Consumer { group, change }))
            }
        }
    }
}

impl StoredOffset {
    fn encode(&self) -> Result<Bytes, RecordError> {
        let version = if self.expire_ms.is_some() { EXPIRING_OFFSET_VALUE } else { OFFSET_VALUE };
        let message = OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.clone(),
            commit_timestamp: self.commit_ms,
            expire_timestamp: self.expire_ms.unwrap_or(-1),
            topic_id: self.topic_id,
        };
        write("offset", &message, version)
    }
}

fn read_offset(bytes: &Bytes) -> Result<StoredOffset, RecordError> {
    let (_, value): (_, OffsetCommitValue) = decode_versioned(bytes.clone()).map_err(decode_error("offset"))?;
    Ok(StoredOffset {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: own(&value.metadata),
        commit_ms: value.commit_timestamp,
        expire_ms: (value.expire_timestamp >= 0).then_some(value.expire_timestamp),
        topic_id: value.topic_id,
    })
}

impl StoredGroup {
    fn to_message(&self) -> GroupMetadataValue {
        let members = self.members.iter().map(|member| MemberMetadata {
            member_id: member.id.clone(),
            group_instance_id: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout: member.rebalance_timeout_ms,
            session_timeout: member.session_timeout_ms,
            subscription: member.subscription.clone(),
            assignment: member.assignment.clone(),
        });
        GroupMetadataValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            current_state_timestamp: self.since_ms.unwrap_or(-1),
            members: members.collect(),
        }
    }
}

fn read_group(bytes: &Bytes) -> Result<StoredGroup, RecordError> {
    let (_, value): (_, GroupMetadataValue) = decode_versioned(bytes.clone()).map_err(decode_error("group"))?;
    let members = value.members.iter().map(|member| StoredMember {
        id: own(&member.member_id),
        instance: member.group_instance_id.as_ref().map(own),
        client_id: own(&member.client_id),
        client_host: own(&member.client_host),
        // Version 0 uses the session timeout as the rebalance timeout.
        rebalance_timeout_ms: match member.rebalance_timeout {
            -1 => member.session_timeout,
            timeout => timeout,
        },
        session_timeout_ms: member.session_timeout,
        subscription: own_bytes(&member.subscription),
        assignment: own_bytes(&member.assignment),
    });
    Ok(StoredGroup {
        protocol_type: Some(own(&value.protocol_type)).filter(|kind| !kind.is_empty()),
        generation: value.generation,
        protocol: value.protocol.as_ref().map(own),
        leader: value.leader.as_ref().map(own),
        since_ms: (value.current_state_timestamp >= 0).then_some(value.current_state_timestamp),
        members: members.collect(),
    })
}
