//! Moves a member toward its target assignment. It first revokes tasks in its old epoch, then enters the target epoch
//! and receives each new task as soon as the other members have released it.

use std::collections::BTreeMap;

use bytestring::ByteString;

use super::StreamsGroup;
use super::tasks::{TaskId, Tasks};

/// A member's current assignment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    pub(super) epoch: i32,
    /// Kept because the response carrying the new epoch may have been lost.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Tasks,
    /// Tasks whose revocation the member has not acknowledged.
    pub(super) revoking: Tasks,
    /// Whether other members still hold tasks of the member's target.
    pub(super) is_waiting: bool,
    /// The member epoch at which each assigned or revoking active task was assigned.
    pub(super) assignment_epochs: BTreeMap<TaskId, i32>,
}

impl CurrentAssignment {
    pub(super) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.epoch == epoch && !self.is_waiting && self.revoking.is_empty()
    }

    /// Returns whether a heartbeat may carry `epoch`. The previous one is valid if the member owns nothing revoked.
    pub(super) fn accepts(&self, epoch: i32, owned: Option<&Tasks>) -> bool {
        let is_assigned = |owned: &Tasks| {
            owned.active.is_subset(&self.assigned.active) && owned.standby.iter().all(|it| self.assigned.contains(it))
        };
        epoch == self.epoch || (epoch < self.epoch && epoch == self.previous_epoch && owned.is_some_and(is_assigned))
    }

    /// Returns the successor with these tasks. Active tasks that are new count as assigned at `epoch`.
    pub(super) fn next(&self, epoch: i32, assigned: Tasks, revoking: Tasks) -> Self {
        let since = |task| self.assignment_epochs.get(task).filter(|_| self.assigned.active.contains(task));
        let active = assigned.active.iter().chain(&revoking.active);
        let assignment_epochs = active.map(|task| (task.clone(), since(task).copied().unwrap_or(epoch))).collect();
        Self { epoch, previous_epoch: self.epoch, assigned, revoking, is_waiting: false, assignment_epochs }
    }
}

impl StreamsGroup {
    /// Returns the member's next assignment, if it changes. `owned` is `None` if the heartbeat reported no tasks.
    pub(super) fn reconcile(&self, member: &ByteString, owned: Option<&Tasks>) -> Option<CurrentAssignment> {
        let (current, target_epoch) = (self.assignment(member), self.target_metadata.assignment_epoch);
        let may_own = |tasks: &Tasks| !tasks.is_empty() && owned.is_none_or(|owned| owned.overlaps(tasks));
        if current.is_reconciled_to(target_epoch) || may_own(&current.revoking) {
            return None;
        }
        let target = self.target(member);
        let (mut kept, mut revoking) = (Tasks::default(), Tasks::default());
        let Tasks { active, standby } = current.assigned.clone();
        (kept.active, revoking.active) = active.into_iter().partition(|task| target.active.contains(task));
        // A standby that is to become active keeps running until then, because revoking it discards in-memory state.
        (kept.standby, revoking.standby) = standby.into_iter().partition(|task| target.contains(task));
        if may_own(&revoking) {
            let epoch = current.epoch.saturating_add(i32::from(!current.revoking.is_empty()));
            return Some(current.next(epoch, kept, revoking));
        }
        let assigned = self.add_released_tasks(member, kept, &target);
        let is_waiting = assigned != *target;
        let next = CurrentAssignment { is_waiting, ..current.next(target_epoch, assigned, Tasks::default()) };
        (next != *current).then_some(next)
    }

    /// Adds the tasks of `target` that the member can take without breaking the group's invariants.
    fn add_released_tasks(&self, member: &ByteString, mut tasks: Tasks, target: &Tasks) -> Tasks {
        let process = |id: &ByteString| self.members.get(id).map(|member| &member.process_id);
        let (mut active, mut standby) = (&target.active - &tasks.active, &target.standby - &tasks.standby);
        // As in Kafka, a task whose revocation this heartbeat acknowledges returns with the next one at the earliest.
        let current = self.assignment(member);
        active.retain(|task| !current.revoking.active.contains(task));
        for (id, other) in self.assignments.iter().filter(|(id, _)| *id != member) {
            let is_sibling = process(id) == process(member);
            for held in [&other.assigned, &other.revoking] {
                active.retain(|task| if is_sibling { !held.contains(task) } else { !held.active.contains(task) });
                standby.retain(|task| !(is_sibling && held.contains(task)));
            }
        }
        tasks.standby.retain(|task| !active.contains(task));
        tasks.active.extend(active);
        tasks.standby.extend(standby);
        tasks
    }
}
