//! Share group records in `__consumer_offsets`, in Kafka's formats. Target assignment records are neither needed nor
//! written.

use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{
    ForgottenTopic, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, SharedTopic,
};

use super::codec::{part_key, partitions, read, read_member_key, read_part_key, stored, write};
use crate::group::state::share::{ShareAssignment, ShareMember, StatePartitions};
use crate::own::own;
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Key versions, which identify the record type.
const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const ASSIGNMENT: i16 = 14;
const STATE_PARTITIONS: i16 = 15;
/// The only version of each value.
const VALUE_VERSION: i16 = 0;

/// A share group record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The group epoch and its partition hash. The tombstone deletes the group.
    Epoch(Option<(i32, i64)>),
    /// A member's metadata.
    Member(ByteString, Option<Arc<ShareMember>>),
    /// A member's current assignment.
    Assignment(ByteString, Option<ShareAssignment>),
    /// The partitions that have state on the share coordinator.
    StatePartitions(Option<StatePartitions>),
}

impl Change {
    /// Returns whether the record is a tombstone.
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::Assignment(_, value) => value.is_none(),
            Self::StatePartitions(value) => value.is_none(),
        }
    }

    /// Encodes the record for the log.
    pub(super) fn encode(&self, group: &ByteString) -> Result<EncodedRecord, RecordError> {
        let group_key = |version| part_key(group, None, version);
        let member_key = |member, version| part_key(group, Some(member), version);
        let (key, value) = match self {
            Self::Epoch(value) => (
                group_key(EPOCH)?,
                value.map(|(epoch, metadata_hash)| {
                    write("group epoch", &ShareGroupMetadataValue { epoch, metadata_hash }, VALUE_VERSION)
                }),
            ),
            Self::Member(member, value) => (
                member_key(member, MEMBER)?,
                value.as_ref().map(|value| write("member", &encode_member(value), VALUE_VERSION)),
            ),
            Self::Assignment(member, value) => (
                member_key(member, ASSIGNMENT)?,
                value.as_ref().map(|share| {
                    let value = ShareGroupCurrentMemberAssignmentValue {
                        member_epoch: share.epoch,
                        previous_member_epoch: share.previous_epoch,
                        state: 0,
                        assigned_partitions: stored(&share.partitions),
                    };
                    write("assignment", &value, VALUE_VERSION)
                }),
            ),
            Self::StatePartitions(value) => (
                group_key(STATE_PARTITIONS)?,
                value.as_ref().map(|value| write("partitions", &encode_state_partitions(value), VALUE_VERSION)),
            ),
        };
        Ok(EncodedRecord { key, value: value.transpose()? })
    }

    /// Decodes a group id and its record. Returns `None` for unused types and those not belonging to share groups.
    pub(super) fn decode(
        version: i16,
        key: Bytes,
        value: Option<&Bytes>,
    ) -> Result<Option<(ByteString, Self)>, RecordError> {
        let (group, member) = match version {
            EPOCH | STATE_PARTITIONS => (read_part_key(key, version)?, ByteString::new()),
            MEMBER | ASSIGNMENT => read_member_key(key, version)?,
            _ => return Ok(None),
        };
        let change = match version {
            EPOCH => Self::Epoch(read::<ShareGroupMetadataValue>(value)?.map(|read| (read.epoch, read.metadata_hash))),
            MEMBER => Self::Member(member, read(value)?.map(|read| Arc::new(decode_member(&read)))),
            ASSIGNMENT => Self::Assignment(
                member,
                read::<ShareGroupCurrentMemberAssignmentValue>(value)?.map(|read| ShareAssignment {
                    epoch: read.member_epoch,
                    previous_epoch: read.previous_member_epoch,
                    partitions: partitions(read.assigned_partitions),
                }),
            ),
            _ => Self::StatePartitions(read(value)?.map(|read| states(&read))),
        };
        Ok(Some((group, change)))
    }
}

fn encode_member(member: &ShareMember) -> ShareGroupMemberMetadataValue {
    ShareGroupMemberMetadataValue {
        rack_id: member.rack.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
    }
}

fn decode_member(read: &ShareGroupMemberMetadataValue) -> ShareMember {
    ShareMember {
        rack: read.rack_id.as_ref().map(own),
        client_id: own(&read.client_id),
        client_host: own(&read.client_host),
        topics: read.subscribed_topic_names.iter().map(own).collect(),
    }
}

fn encode_state_partitions(states: &StatePartitions) -> ShareGroupStatePartitionMetadataValue {
    let initialized = states.partitions().map(|(topic_id, name, all)| SharedTopic {
        topic_id,
        topic_name: name.clone(),
        partitions: all.iter().copied().collect(),
    });
    let deleting = states.deleting.iter();
    let deleting = deleting.map(|(id, name)| ForgottenTopic { topic_id: *id, topic_name: name.clone() });
    ShareGroupStatePartitionMetadataValue {
        initializing_topics: Vec::new(),
        initialized_topics: initialized.collect(),
        deleting_topics: deleting.collect(),
    }
}

fn states(read: &ShareGroupStatePartitionMetadataValue) -> StatePartitions {
    let initialized = read.initialized_topics.iter();
    let initialized =
        initialized.map(|topic| (topic.topic_id, (own(&topic.topic_name), topic.partitions.iter().copied().collect())));
    let deleting = read.deleting_topics.iter().map(|topic| (topic.topic_id, own(&topic.topic_name)));
    StatePartitions { initialized: initialized.collect(), deleting: deleting.collect() }
}
