//! Task ids and their wire form.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::message::streams_group_heartbeat::TaskIds;

/// A subtopology id and a partition.
pub(super) type TaskId = (ByteString, i32);

/// A member's tasks by role. The coordinator assigns no warm-up tasks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Tasks {
    pub(super) active: BTreeSet<TaskId>,
    pub(super) standby: BTreeSet<TaskId>,
}

impl Tasks {
    pub(super) fn decode(active: &[TaskIds], standby: &[TaskIds]) -> Self {
        let flatten = |ids: &[TaskIds]| {
            ids.iter().flat_map(|ids| ids.partitions.iter().map(|index| (ids.subtopology_id.clone(), *index))).collect()
        };
        Self { active: flatten(active), standby: flatten(standby) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    /// Returns whether the task is present in either role.
    pub(super) fn contains(&self, task: &TaskId) -> bool {
        self.active.contains(task) || self.standby.contains(task)
    }

    /// Returns whether both have some task in the same role.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        !self.active.is_disjoint(&other.active) || !self.standby.is_disjoint(&other.standby)
    }
}

/// Groups tasks by subtopology.
pub(super) fn encode(tasks: &BTreeSet<TaskId>) -> Vec<TaskIds> {
    let mut encoded: Vec<TaskIds> = Vec::new();
    for (id, partition) in tasks {
        match encoded.last_mut().filter(|last| last.subtopology_id == *id) {
            Some(last) => last.partitions.push(*partition),
            None => encoded.push(TaskIds { subtopology_id: id.clone(), partitions: vec![*partition] }),
        }
    }
    encoded
}
