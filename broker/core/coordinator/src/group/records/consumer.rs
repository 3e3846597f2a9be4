//! Consumer group records in `__consumer_offsets`, in Kafka's formats.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue, StoredPartitions,
};

use super::codec::{part_key, partitions, read, read_member_key, read_part_key, stored, write};
use crate::group::state::classic::Protocol;
use crate::group::state::consumer::{ClassicMetadata, CurrentAssignment, MemberState, Subscriber};
use crate::group::state::partitions::Partitions;
use crate::own::{own, own_bytes};
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Key versions, which identify the record type.
const EPOCH: i16 = 3;
const MEMBER: i16 = 5;
const ASSIGNED_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT_ASSIGNMENT: i16 = 8;
/// The only version of each value.
const VALUE_VERSION: i16 = 0;

/// A consumer group record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The group epoch and its topic metadata hash. The tombstone deletes the group.
    Epoch(Option<(i32, i64)>),
    /// A member's metadata.
    Member(ByteString, Option<Arc<Subscriber>>),
    /// The target assignment epoch.
    AssignedEpoch(Option<i32>),
    /// A member's target assignment.
    Target(ByteString, Option<Partitions>),
    /// A member's current assignment.
    CurrentAssignment(ByteString, Option<CurrentAssignment>),
}

impl Change {
    /// Returns whether the record is a tombstone.
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        match self {
            Self::Epoch(value) => value.is_none(),
            Self::AssignedEpoch(value) => value.is_none(),
            Self::Member(_, value) => value.is_none(),
            Self::Target(_, value) => value.is_none(),
            Self::CurrentAssignment(_, value) => value.is_none(),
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
                    write("group epoch", &ConsumerGroupMetadataValue { epoch, metadata_hash }, VALUE_VERSION)
                }),
            ),
            Self::AssignedEpoch(value) => (
                group_key(ASSIGNED_EPOCH)?,
                value.map(|assignment_epoch| {
                    let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch };
                    write("assignment epoch", &value, VALUE_VERSION)
                }),
            ),
            Self::Member(member, value) => (
                member_key(member, MEMBER)?,
                value.as_ref().map(|value| write("member", &encode_member(value), VALUE_VERSION)),
            ),
            Self::Target(member, value) => (
                member_key(member, TARGET)?,
                value.as_ref().map(|target| {
                    let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions: stored(target) };
                    write("target assignment", &value, VALUE_VERSION)
                }),
            ),
            Self::CurrentAssignment(member, value) => (
                member_key(member, CURRENT_ASSIGNMENT)?,
                value.as_ref().map(|value| write("assignment", &encode_current_assignment(value), VALUE_VERSION)),
            ),
        };
        Ok(EncodedRecord { key, value: value.transpose()? })
    }

    /// Decodes a group id and its record. Returns `None` for unused types and those not belonging to consumer
    /// groups.
    pub(super) fn decode(
        version: i16,
        key: Bytes,
        value: Option<&Bytes>,
    ) -> Result<Option<(ByteString, Self)>, RecordError> {
        let (group, member) = match version {
            EPOCH | ASSIGNED_EPOCH => (read_part_key(key, version)?, ByteString::new()),
            MEMBER | TARGET | CURRENT_ASSIGNMENT => read_member_key(key, version)?,
            _ => return Ok(None),
        };
        let change = match version {
            EPOCH => {
                Self::Epoch(read::<ConsumerGroupMetadataValue>(value)?.map(|read| (read.epoch, read.metadata_hash)))
            }
            ASSIGNED_EPOCH => {
                let value = read::<ConsumerGroupTargetAssignmentMetadataValue>(value)?;
                Self::AssignedEpoch(value.map(|read| read.assignment_epoch))
            }
            MEMBER => Self::Member(member, read(value)?.map(|read| Arc::new(decode_member(&read)))),
            TARGET => {
                let value = read::<ConsumerGroupTargetAssignmentMemberValue>(value)?;
                Self::Target(member, value.map(|read| partitions(read.topic_partitions)))
            }
            _ => Self::CurrentAssignment(member, read(value)?.map(decode_current_assignment)),
        };
        Ok(Some((group, change)))
    }
}

fn encode_member(member: &Subscriber) -> ConsumerGroupMemberMetadataValue {
    ConsumerGroupMemberMetadataValue {
        instance_id: member.instance.clone(),
        rack_id: member.rack.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        subscribed_topic_names: member.topics.iter().cloned().collect(),
        subscribed_topic_regex: member.pattern.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        server_assignor: member.assignor.clone(),
        classic_member_metadata: member.classic.as_ref().map(|classic| ClassicMemberMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            supported_protocols: classic
                .protocols
                .iter()
                .map(|offer| ClassicProtocol { name: offer.name.clone(), metadata: offer.metadata.clone() })
                .collect(),
        }),
    }
}

fn decode_member(read: &ConsumerGroupMemberMetadataValue) -> Subscriber {
    Subscriber {
        instance: read.instance_id.as_ref().map(own),
        rack: read.rack_id.as_ref().map(own),
        client_id: own(&read.client_id),
        client_host: own(&read.client_host),
        topics: read.subscribed_topic_names.iter().map(own).collect(),
        pattern: read.subscribed_topic_regex.as_ref().map(own).filter(|pattern| !pattern.is_empty()),
        rebalance_timeout_ms: read.rebalance_timeout_ms,
        assignor: read.server_assignor.as_ref().map(own),
        classic: read.classic_member_metadata.as_ref().map(|classic| ClassicMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic
                .supported_protocols
                .iter()
                .map(|offer| Protocol { name: own(&offer.name), metadata: own_bytes(&offer.metadata) })
                .collect(),
        }),
    }
}

fn encode_current_assignment(current: &CurrentAssignment) -> ConsumerGroupCurrentMemberAssignmentValue {
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: match current.state {
            MemberState::Stable => 0,
            MemberState::Revoking => 1,
            MemberState::Waiting => 2,
        },
        assigned_partitions: stored_with_epochs(&current.assigned, &current.assignment_epochs),
        partitions_pending_revocation: stored_with_epochs(&current.revoking, &current.assignment_epochs),
    }
}

/// Converts partitions to their stored form, including their assignment epochs.
fn stored_with_epochs(partitions: &Partitions, since: &BTreeMap<(Uuid, i32), i32>) -> Vec<StoredPartitions> {
    let mut topics = stored(partitions);
    for topic in &mut topics {
        let epochs = topic.partitions.iter().map(|partition| since.get(&(topic.topic_id, *partition)).copied());
        topic.assignment_epochs = epochs.collect();
    }
    topics
}

fn decode_current_assignment(read: ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
    let all = read.assigned_partitions.iter().chain(&read.partitions_pending_revocation);
    let since = all.flat_map(|topic| {
        let epochs = topic.assignment_epochs.iter().flatten();
        topic.partitions.iter().zip(epochs).map(|(partition, epoch)| ((topic.topic_id, *partition), *epoch))
    });
    CurrentAssignment {
        assignment_epochs: since.collect(),
        epoch: read.member_epoch,
        previous_epoch: read.previous_member_epoch,
        state: match read.state {
            0 => MemberState::Stable,
            1 => MemberState::Revoking,
            // A member in an unknown state resumes reconciliation from its current assignment.
            _ => MemberState::Waiting,
        },
        assigned: partitions(read.assigned_partitions),
        revoking: partitions(read.partitions_pending_revocation),
    }
    .with_assignment_epochs()
}
