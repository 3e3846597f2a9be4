//! Share group records in `__consumer_offsets`, in Kafka's formats. Target assignment records are neither needed nor
//! written.

use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{
    ForgottenTopic, ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, SharedTopic,
};

use super::{Share, Sharer, States};
use crate::coordinator::group::consumer::records::{partitions, read, stored};
use crate::coordinator::group::records::{GroupRecord, part_key, read_member_key, read_part_key, write};
use crate::coordinator::own::own;
use crate::coordinator::runtime::machine::{EncodedRecord, RecordError};

/// Key versions, which identify the record type.
const MEMBER: i16 = 10;
const EPOCH: i16 = 11;
const SHARE: i16 = 14;
const STATES: i16 = 15;
/// The only version of each value.
const VALUE: i16 = 0;

/// A share group record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Change {
    /// The group epoch and its partition hash. The tombstone deletes the group.
    Epoch(Option<(i32, i64)>),
    /// A member's metadata.
    Member(ByteString, Option<Arc<Sharer>>),
    /// A member's current assignment.
    Share(ByteString, Option<Share>),
    /// The partitions that have state on the share coordinator.
    States(Option<States>),
}

impl Change {
    /// Returns whether the record is a tombstone.
    pub(in crate::coordinator::group) fn removes(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::Share(_, value) => value.is_none(),
            Self::States(value) => value.is_none(),
        }
    }

    /// Encodes the record for the log.
    pub(in crate::coordinator::group) fn encode(&self, group: &ByteString) -> Result<EncodedRecord, RecordError> {
        let of_group = |version| part_key(group, None, version);
        let of_member = |member, version| part_key(group, Some(member), version);
        let (key, value) = match self {
            Self::Epoch(value) => (
                of_group(EPOCH)?,
                value.map(|(epoch, metadata_hash)| {
                    write("group epoch", &ShareGroupMetadataValue { epoch, metadata_hash }, VALUE)
                }),
            ),
            Self::Member(member, value) => {
                (of_member(member, MEMBER)?, value.as_ref().map(|value| write("member", &told(value), VALUE)))
            }
            Self::Share(member, value) => (
                of_member(member, SHARE)?,
                value.as_ref().map(|share| {
                    let value = ShareGroupCurrentMemberAssignmentValue {
                        member_epoch: share.epoch,
                        previous_member_epoch: share.previous_epoch,
                        state: 0,
                        assigned_partitions: stored(&share.partitions),
                    };
                    write("assignment", &value, VALUE)
                }),
            ),
            Self::States(value) => {
                (of_group(STATES)?, value.as_ref().map(|value| write("partitions", &known(value), VALUE)))
            }
        };
        Ok(EncodedRecord { key, value: value.transpose()? })
    }

    /// Decodes a record with this key version. Returns `None` for unused types and those not belonging to share groups.
    pub(in crate::coordinator::group) fn decode(
        version: i16,
        key: Bytes,
        value: Option<&Bytes>,
    ) -> Result<Option<GroupRecord>, RecordError> {
        let (group, member) = match version {
            EPOCH | STATES => (read_part_key(key, version)?, ByteString::new()),
            MEMBER | SHARE => read_member_key(key, version)?,
            _ => return Ok(None),
        };
        let change = match version {
            EPOCH => Self::Epoch(read::<ShareGroupMetadataValue>(value)?.map(|read| (read.epoch, read.metadata_hash))),
            MEMBER => Self::Member(member, read(value)?.map(|read| Arc::new(sharer(&read)))),
            SHARE => Self::Share(
                member,
                read::<ShareGroupCurrentMemberAssignmentValue>(value)?.map(|read| Share {
                    epoch: read.member_epoch,
                    previous_epoch: read.previous_member_epoch,
                    partitions: partitions(read.assigned_partitions),
                }),
            ),
            _ => Self::States(read(value)?.map(|read| states(&read))),
        };
        Ok(Some(GroupRecord::Share { group, change }))
    }
}

fn told(member: &Sharer) -> ShareGroupMemberMetadataValue {
    ShareGroupMemberMetadataValue {
        rack_id: member.rack.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
    }
}

fn sharer(read: &ShareGroupMemberMetadataValue) -> Sharer {
    Sharer {
        rack: read.rack_id.as_ref().map(own),
        client_id: own(&read.client_id),
        client_host: own(&read.client_host),
        topics: read.subscribed_topic_names.iter().map(own).collect(),
    }
}

fn known(states: &States) -> ShareGroupStatePartitionMetadataValue {
    let begun = states.partitions().map(|(topic_id, name, all)| SharedTopic {
        topic_id,
        topic_name: name.clone(),
        partitions: all.iter().copied().collect(),
    });
    let forgetting = states.forgetting.iter();
    let forgetting = forgetting.map(|(id, name)| ForgottenTopic { topic_id: *id, topic_name: name.clone() });
    ShareGroupStatePartitionMetadataValue {
        initializing_topics: Vec::new(),
        initialized_topics: begun.collect(),
        deleting_topics: forgetting.collect(),
    }
}

fn states(read: &ShareGroupStatePartitionMetadataValue) -> States {
    let begun = read.initialized_topics.iter();
    let begun =
        begun.map(|topic| (topic.topic_id, (own(&topic.topic_name), topic.partitions.iter().copied().collect())));
    let forgetting = read.deleting_topics.iter().map(|topic| (topic.topic_id, own(&topic.topic_name)));
    States { begun: begun.collect(), forgetting: forgetting.collect() }
}
