//! Moves a member one step towards its target assignment.

use std::collections::BTreeSet;

use goatq_protocol::Uuid;

use crate::group::state::consumer::{CurrentAssignment, MemberState};
use crate::group::state::partitions::{Partitions, is_subset, iter_partitions};

/// A member's target assignment and its epoch.
pub(super) struct TargetAssignment<'a> {
    pub(super) epoch: i32,
    pub(super) target: &'a Partitions,
    /// The member's topics, if this heartbeat changed them.
    pub(super) subscribed: Option<BTreeSet<Uuid>>,
}

/// Returns the member's assignment after a heartbeat. `owned` is the set of partitions it reported, if any; `is_taken`
/// returns whether another member owns a partition.
pub(super) fn reconcile_member(
    current: &CurrentAssignment,
    goal: &TargetAssignment<'_>,
    owned: Option<&Partitions>,
    is_taken: impl Fn(Uuid, i32) -> bool,
) -> CurrentAssignment {
    let next = match current.state {
        MemberState::Stable if current.epoch == goal.epoch => return current.clone(),
        MemberState::Revoking if owns_any(owned, &current.revoking) => revoke_unsubscribed(current, goal),
        _ => next_assignment(current, goal, owned, &is_taken),
    };
    debug_assert!(
        iter_partitions(&next.assigned)
            .all(|(topic, index)| contains(&current.assigned, topic, index) || !is_taken(topic, index)),
        "no partition has two owners: {current:?} to {next:?}"
    );
    debug_assert!(
        next.revoking.is_empty() || (next.epoch == current.epoch && is_subset(&next.assigned, &current.assigned)),
        "a member revokes partitions before it receives any: {current:?} to {next:?}"
    );
    debug_assert!(
        iter_partitions(&current.assigned).all(|(topic, index)| {
            let is_released = owned.is_some_and(|owned| !contains(owned, topic, index));
            is_released || contains(&next.assigned, topic, index) || contains(&next.revoking, topic, index)
        }),
        "a member owns a partition until it reports otherwise: {current:?} to {next:?}"
    );
    next.with_assignment_epochs()
}

/// A member that is still revoking partitions does not move toward its target, but it loses the topics it unsubscribed
/// from.
fn revoke_unsubscribed(current: &CurrentAssignment, goal: &TargetAssignment<'_>) -> CurrentAssignment {
    let mut next = current.clone();
    if let Some(subscribed) = &goal.subscribed {
        for (topic, partitions) in next.assigned.extract_if(.., |topic, _| !subscribed.contains(topic)) {
            next.revoking.entry(topic).or_default().extend(partitions);
        }
    }
    next
}

fn next_assignment(
    current: &CurrentAssignment,
    goal: &TargetAssignment<'_>,
    owned: Option<&Partitions>,
    is_taken: impl Fn(Uuid, i32) -> bool,
) -> CurrentAssignment {
    let mut assigned = Partitions::new();
    let mut revoking = Partitions::new();
    let mut added = Partitions::new();
    let mut has_unreleased = false;
    let none = BTreeSet::new();
    let topics: BTreeSet<&Uuid> = goal.target.keys().chain(current.assigned.keys()).collect();
    for topic in topics {
        let desired = goal.target.get(topic).unwrap_or(&none);
        let existing = current.assigned.get(topic).unwrap_or(&none);
        insert_non_empty(&mut assigned, topic, existing.intersection(desired).copied().collect());
        insert_non_empty(&mut revoking, topic, existing.difference(desired).copied().collect());
        let (taken, free): (BTreeSet<i32>, BTreeSet<i32>) =
            desired.difference(existing).partition(|partition| is_taken(*topic, **partition));
        has_unreleased |= !taken.is_empty();
        insert_non_empty(&mut added, topic, free);
    }
    if !revoking.is_empty() && owns_any(owned, &revoking) {
        return CurrentAssignment { state: MemberState::Revoking, assigned, revoking, ..current.clone() };
    }
    for (topic, partitions) in added {
        assigned.entry(topic).or_default().extend(partitions);
    }
    let state = if has_unreleased { MemberState::Waiting } else { MemberState::Stable };
    CurrentAssignment { state, assigned, revoking: Partitions::new(), ..current.in_epoch(goal.epoch) }
}

/// Returns whether the member may still own any of these partitions. A member that reports nothing is assumed to.
fn owns_any(owned: Option<&Partitions>, candidates: &Partitions) -> bool {
    let has = |owned: &Partitions| {
        candidates
            .iter()
            .any(|(topic, partitions)| owned.get(topic).is_some_and(|known| !known.is_disjoint(partitions)))
    };
    owned.is_none_or(has)
}

fn contains(partitions: &Partitions, topic: Uuid, index: i32) -> bool {
    partitions.get(&topic).is_some_and(|indexes| indexes.contains(&index))
}

fn insert_non_empty(all: &mut Partitions, topic: &Uuid, partitions: BTreeSet<i32>) {
    if !partitions.is_empty() {
        all.insert(*topic, partitions);
    }
}
