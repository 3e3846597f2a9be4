//! Values of streams groups: tasks, their wire form and a member's assignment.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
pub(in crate::group) use goatq_protocol::message::internal::{
    StreamsGroupMemberMetadataValue as MemberMetadata, StreamsGroupMetadataValue as GroupMetadata,
    StreamsGroupTargetAssignmentMetadataValue as TargetMetadata, StreamsGroupTopologyValue as Topology,
};
use goatq_protocol::message::streams_group_heartbeat::TaskIds;

/// A subtopology id and a partition.
pub(in crate::group) type TaskId = (ByteString, i32);

/// A member's tasks by role. The coordinator assigns no warm-up tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Tasks {
    pub(in crate::group) active: BTreeSet<TaskId>,
    pub(in crate::group) standby: BTreeSet<TaskId>,
}

impl Tasks {
    pub(in crate::group) fn decode(active: &[TaskIds], standby: &[TaskIds]) -> Self {
        let flatten = |ids: &[TaskIds]| {
            ids.iter().flat_map(|ids| ids.partitions.iter().map(|index| (ids.subtopology_id.clone(), *index))).collect()
        };
        Self { active: flatten(active), standby: flatten(standby) }
    }

    pub(in crate::group) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    /// Returns whether the task is present in either role.
    pub(in crate::group) fn contains(&self, task: &TaskId) -> bool {
        self.active.contains(task) || self.standby.contains(task)
    }

    /// Returns whether both have some task in the same role.
    pub(in crate::group) fn overlaps(&self, other: &Self) -> bool {
        !self.active.is_disjoint(&other.active) || !self.standby.is_disjoint(&other.standby)
    }
}

/// Groups tasks by subtopology.
pub(in crate::group) fn encode(tasks: &BTreeSet<TaskId>) -> Vec<TaskIds> {
    let mut encoded: Vec<TaskIds> = Vec::new();
    for (id, partition) in tasks {
        match encoded.last_mut().filter(|last| last.subtopology_id == *id) {
            Some(last) => last.partitions.push(*partition),
            None => encoded.push(TaskIds { subtopology_id: id.clone(), partitions: vec![*partition] }),
        }
    }
    encoded
}

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CurrentAssignment {
    pub(in crate::group) epoch: i32,
    /// Kept because the response carrying the new epoch may have been lost.
    pub(in crate::group) previous_epoch: i32,
    pub(in crate::group) assigned: Tasks,
    /// Tasks whose revocation the member has not acknowledged.
    pub(in crate::group) revoking: Tasks,
    /// Whether other members still hold tasks of the member's target.
    pub(in crate::group) is_waiting: bool,
    /// The member epoch at which each assigned or revoking active task was assigned.
    pub(in crate::group) assignment_epochs: BTreeMap<TaskId, i32>,
}

impl CurrentAssignment {
    pub(in crate::group) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.epoch == epoch && !self.is_waiting && self.revoking.is_empty()
    }

    /// Returns whether a heartbeat may carry `epoch`. The previous one is valid if the member owns nothing revoked.
    pub(in crate::group) fn accepts(&self, epoch: i32, owned: Option<&Tasks>) -> bool {
        let is_assigned = |owned: &Tasks| {
            owned.active.is_subset(&self.assigned.active) && owned.standby.iter().all(|it| self.assigned.contains(it))
        };
        epoch == self.epoch || (epoch < self.epoch && epoch == self.previous_epoch && owned.is_some_and(is_assigned))
    }

    /// Returns the successor with these tasks. Active tasks that are new count as assigned at `epoch`.
    pub(in crate::group) fn next(&self, epoch: i32, assigned: Tasks, revoking: Tasks) -> Self {
        let since = |task| self.assignment_epochs.get(task).filter(|_| self.assigned.active.contains(task));
        let active = assigned.active.iter().chain(&revoking.active);
        let assignment_epochs = active.map(|task| (task.clone(), since(task).copied().unwrap_or(epoch))).collect();
        Self { epoch, previous_epoch: self.epoch, assigned, revoking, is_waiting: false, assignment_epochs }
    }
}
