//! Moves a member toward its target assignment. It first revokes tasks in its old epoch, then enters the target epoch
//! and receives each new task as soon as the other members have released it.

use bytestring::ByteString;

use super::StreamsGroup;
use crate::group::state::streams::{CurrentAssignment, Tasks};

impl StreamsGroup {
    /// Returns the member's next assignment, if it changes. `owned` is `None` if the heartbeat reported no tasks.
    pub(crate) fn reconcile(&self, member: &ByteString, owned: Option<&Tasks>) -> Option<CurrentAssignment> {
        let current = self.assignment(member);
        let target_epoch = self.target_metadata.assignment_epoch;
        let may_own = |tasks: &Tasks| !tasks.is_empty() && owned.is_none_or(|owned| owned.overlaps(tasks));
        if current.is_reconciled_to(target_epoch) || may_own(&current.revoking) {
            return None;
        }
        let target = self.target(member);
        let mut kept = Tasks::default();
        let mut revoking = Tasks::default();
        let Tasks { active, standby } = current.assigned.clone();
        (kept.active, revoking.active) = active.into_iter().partition(|task| target.active.contains(task));
        // A standby that is to become active keeps running until then, because revoking it discards in-memory state.
        (kept.standby, revoking.standby) = standby.into_iter().partition(|task| target.contains(task));
        if may_own(&revoking) {
            let epoch = current.epoch.saturating_add(i32::from(!current.revoking.is_empty()));
            return Some(current.next(epoch, kept, revoking));
        }
        let assigned = self.add_released_tasks(member, kept, &target);
        debug_assert!(
            assigned
                .active
                .difference(&current.assigned.active)
                .all(|task| self.held_by_others(member).all(|(_, held)| !held.active.contains(task))),
            "a task is active on at most one member: {member} gets {assigned:?}"
        );
        debug_assert!(
            assigned.active.union(&assigned.standby).filter(|task| !current.assigned.contains(task)).all(|task| self
                .held_by_others(member)
                .all(|(id, held)| !(held.contains(task) && self.are_siblings(id, member)))),
            "a process holds a task at most once: {member} gets {assigned:?}"
        );
        let is_waiting = assigned != *target;
        let next = CurrentAssignment { is_waiting, ..current.next(target_epoch, assigned, Tasks::default()) };
        (next != *current).then_some(next)
    }

    fn held_by_others(&self, member: &ByteString) -> impl Iterator<Item = (&ByteString, &Tasks)> {
        let others = self.assignments.iter().filter(move |(id, _)| *id != member);
        others.flat_map(|(id, other)| [(id, &other.assigned), (id, &other.revoking)])
    }

    /// Returns whether two members run in one process.
    fn are_siblings(&self, one: &ByteString, other: &ByteString) -> bool {
        let process = |id: &ByteString| self.members.get(id).map(|member| &member.process_id);
        process(one) == process(other)
    }

    /// Adds the tasks of `target` that the member can take without breaking the group's invariants.
    fn add_released_tasks(&self, member: &ByteString, mut tasks: Tasks, target: &Tasks) -> Tasks {
        let mut active = &target.active - &tasks.active;
        let mut standby = &target.standby - &tasks.standby;
        // As in Kafka, a task whose revocation this heartbeat acknowledges returns with the next one at the earliest.
        let current = self.assignment(member);
        active.retain(|task| !current.revoking.active.contains(task));
        for (id, other) in self.assignments.iter().filter(|(id, _)| *id != member) {
            if active.is_empty() && standby.is_empty() {
                break;
            }
            let is_sibling = self.are_siblings(id, member);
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
