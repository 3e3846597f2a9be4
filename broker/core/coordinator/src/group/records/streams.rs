//! Streams group records in `__consumer_offsets`, in Kafka's formats. They are written only while `streams.version` is
//! 1, which requires format level 2.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{
    StoredTasks, StreamsGroupCurrentMemberAssignmentValue as AssignmentValue, StreamsGroupKey, StreamsGroupMemberKey,
    StreamsGroupTargetAssignmentMemberValue as TargetValue, decode_versioned,
};
use goatq_protocol::message::streams_group_heartbeat::TaskIds;
use goatq_protocol::wire::Versioned;

use super::codec::{decode_error, write};
use crate::group::state::streams::{
    CurrentAssignment, GroupMetadata, MemberMetadata, TargetMetadata, TaskId, Tasks, Topology, encode,
};
use crate::own::{own, own_bytes};
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Key versions, which identify the record type.
const METADATA: i16 = 17;
const MEMBER: i16 = 19;
const TARGET_METADATA: i16 = 20;
const TARGET: i16 = 21;
const ASSIGNMENT: i16 = 22;
const TOPOLOGY: i16 = 23;

/// Member states.
const STABLE: i8 = 1;
const UNREVOKED_TASKS: i8 = 2;
const UNRELEASED_TASKS: i8 = 3;

/// The parts of a record, as errors name them.
const KEY: &str = "streams group key";
const VALUE: &str = "streams group value";

/// A streams group record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The group epoch. The tombstone deletes the group.
    Metadata(Option<GroupMetadata>),
    Topology(Option<Arc<Topology>>),
    TargetMetadata(Option<TargetMetadata>),
    Member(ByteString, Option<Arc<MemberMetadata>>),
    Target(ByteString, Option<Arc<Tasks>>),
    Assignment(ByteString, Option<Arc<CurrentAssignment>>),
}

impl Change {
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        matches!(self, Self::Metadata(None) | Self::Topology(None) | Self::TargetMetadata(None))
            || matches!(self, Self::Member(_, None) | Self::Target(_, None) | Self::Assignment(_, None))
    }

    /// Encodes the record for the log.
    pub(super) fn encode(&self, group: &ByteString) -> Result<EncodedRecord, RecordError> {
        let (version, member, value) = match self {
            Self::Metadata(value) => (METADATA, None, value.as_ref().map(write_value)),
            Self::Topology(value) => (TOPOLOGY, None, value.as_deref().map(write_value)),
            Self::TargetMetadata(value) => (TARGET_METADATA, None, value.as_ref().map(write_value)),
            Self::Member(id, value) => (MEMBER, Some(id), value.as_deref().map(write_value)),
            Self::Target(id, value) => (TARGET, Some(id), value.as_deref().map(write_target)),
            Self::Assignment(id, value) => (ASSIGNMENT, Some(id), value.as_deref().map(write_assignment)),
        };
        let group_id = group.clone();
        let key = match member.cloned() {
            Some(member_id) => write(KEY, &StreamsGroupMemberKey { group_id, member_id }, version)?,
            None => write(KEY, &StreamsGroupKey { group_id }, version)?,
        };
        Ok(EncodedRecord { key, value: value.transpose()? })
    }

    /// Decodes a group id and its record. Returns `None` for unknown types.
    pub(super) fn decode(
        version: i16,
        key: Bytes,
        value: Option<&Bytes>,
    ) -> Result<Option<(ByteString, Self)>, RecordError> {
        let member = || {
            let key = StreamsGroupMemberKey::from_bytes(key.clone(), version);
            key.map(|key| own(&key.member_id)).map_err(decode_error(KEY))
        };
        let target = |value: TargetValue| Arc::new(Tasks::decode(&value.active_tasks, &value.standby_tasks));
        let change = match version {
            METADATA => Self::Metadata(read(value)?),
            TOPOLOGY => Self::Topology(read(value)?.map(Arc::new)),
            TARGET_METADATA => Self::TargetMetadata(read(value)?),
            MEMBER => Self::Member(member()?, read(value)?.map(Arc::new)),
            TARGET => Self::Target(member()?, read(value)?.map(target)),
            ASSIGNMENT => Self::Assignment(member()?, read(value)?.map(|value| Arc::new(read_assignment(&value)))),
            _ => return Ok(None),
        };
        // Every key starts with the group id.
        let key = StreamsGroupKey::from_bytes(key, version).map_err(decode_error(KEY))?;
        Ok(Some((own(&key.group_id), change)))
    }
}

fn read<M: Versioned>(value: Option<&Bytes>) -> Result<Option<M>, RecordError> {
    let decoded = value.map(|value| decode_versioned(own_bytes(value))).transpose().map_err(decode_error(VALUE))?;
    Ok(decoded.map(|(_, message)| message))
}

fn write_value(message: &impl Versioned) -> Result<Bytes, RecordError> {
    write(VALUE, message, 0)
}

fn write_target(tasks: &Tasks) -> Result<Bytes, RecordError> {
    let active_tasks = encode(&tasks.active);
    let standby_tasks = encode(&tasks.standby);
    write_value(&TargetValue { active_tasks, standby_tasks, warmup_tasks: Vec::new() })
}

fn write_assignment(current: &CurrentAssignment) -> Result<Bytes, RecordError> {
    let stored = |tasks: &BTreeSet<TaskId>| {
        let with_epochs = |TaskIds { subtopology_id, partitions }| {
            let since = |index: &i32| current.assignment_epochs.get(&(subtopology_id.clone(), *index)).copied();
            StoredTasks { assignment_epochs: partitions.iter().map(since).collect(), subtopology_id, partitions }
        };
        encode(tasks).into_iter().map(with_epochs).collect()
    };
    write_value(&AssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: match (current.revoking.is_empty(), current.is_waiting) {
            (false, _) => UNREVOKED_TASKS,
            (true, true) => UNRELEASED_TASKS,
            (true, false) => STABLE,
        },
        active_tasks: stored(&current.assigned.active),
        standby_tasks: stored(&current.assigned.standby),
        active_tasks_pending_revocation: stored(&current.revoking.active),
        standby_tasks_pending_revocation: stored(&current.revoking.standby),
        ..AssignmentValue::default()
    })
}

fn read_assignment(value: &AssignmentValue) -> CurrentAssignment {
    let mut assignment_epochs = BTreeMap::new();
    let mut flatten = |stored: &[StoredTasks]| {
        let mut all = BTreeSet::new();
        for tasks in stored {
            let ids = tasks.partitions.iter().map(|partition| (tasks.subtopology_id.clone(), *partition));
            assignment_epochs.extend(ids.clone().zip(tasks.assignment_epochs.iter().flatten().copied()));
            all.extend(ids);
        }
        all
    };
    CurrentAssignment {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        assigned: Tasks { active: flatten(&value.active_tasks), standby: flatten(&value.standby_tasks) },
        revoking: Tasks {
            active: flatten(&value.active_tasks_pending_revocation),
            standby: flatten(&value.standby_tasks_pending_revocation),
        },
        is_waiting: value.state == UNRELEASED_TASKS,
        assignment_epochs,
    }
}
