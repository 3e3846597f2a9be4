//! Moves a member one step towards its target assignment.

use std::collections::BTreeSet;

use goatq_protocol::Uuid;

use super::member::{Holding, MemberState, Partitions};

/// A member's target assignment and its epoch.
pub(super) struct Goal<'a> {
    pub(super) epoch: i32,
    pub(super) target: &'a Partitions,
    /// The member's topics, if this heartbeat changed them.
    pub(super) subscribed: Option<BTreeSet<Uuid>>,
}

/// Returns the member's assignment after a heartbeat. `owned` is the set of partitions it reported, if any; `is_taken`
/// returns whether another member owns a partition.
pub(super) fn step(
    now: &Holding,
    goal: &Goal<'_>,
    held: Option<&Partitions>,
    is_taken: impl Fn(Uuid, i32) -> bool,
) -> Holding {
    let next = match now.state {
        MemberState::Stable if now.epoch == goal.epoch => return now.clone(),
        MemberState::Revoking if still_has(held, &now.revoking) => revoke_unsubscribed(now, goal),
        _ => towards(now, goal, held, is_taken),
    };
    next.dated()
}

/// A member that is still revoking partitions does not move toward its target, but it loses the topics it unsubscribed from.
fn revoke_unsubscribed(now: &Holding, goal: &Goal<'_>) -> Holding {
    let mut next = now.clone();
    if let Some(subscribed) = &goal.subscribed {
        for (topic, partitions) in next.assigned.extract_if(.., |topic, _| !subscribed.contains(topic)) {
            next.revoking.entry(topic).or_default().extend(partitions);
        }
    }
    next
}

fn towards(now: &Holding, goal: &Goal<'_>, held: Option<&Partitions>, is_taken: impl Fn(Uuid, i32) -> bool) -> Holding {
    let (mut assigned, mut revoking) = (Partitions::new(), Partitions::new());
    let (mut more, mut waits) = (Partitions::new(), false);
    let none = BTreeSet::new();
    let topics: BTreeSet<&Uuid> = goal.target.keys().chain(now.assigned.keys()).collect();
    for topic in topics {
        let wanted = goal.target.get(topic).unwrap_or(&none);
        let had = now.assigned.get(topic).unwrap_or(&none);
        put(&mut assigned, topic, had.intersection(wanted).copied().collect());
        put(&mut revoking, topic, had.difference(wanted).copied().collect());
        let (taken, free): (BTreeSet<i32>, BTreeSet<i32>) =
            wanted.difference(had).partition(|partition| is_taken(*topic, **partition));
        waits |= !taken.is_empty();
        put(&mut more, topic, free);
    }
    if !revoking.is_empty() && still_has(held, &revoking) {
        return Holding { state: MemberState::Revoking, assigned, revoking, ..now.clone() };
    }
    for (topic, partitions) in more {
        assigned.entry(topic).or_default().extend(partitions);
    }
    let state = if waits { MemberState::Waiting } else { MemberState::Stable };
    Holding { state, assigned, revoking: Partitions::new(), ..now.in_epoch(goal.epoch) }
}

/// Returns whether the member may still own any of these partitions. A member that reports nothing is assumed to.
fn still_has(held: Option<&Partitions>, these: &Partitions) -> bool {
    let has = |held: &Partitions| {
        these.iter().any(|(topic, partitions)| held.get(topic).is_some_and(|known| !known.is_disjoint(partitions)))
    };
    held.is_none_or(has)
}

fn put(all: &mut Partitions, topic: &Uuid, partitions: BTreeSet<i32>) {
    if !partitions.is_empty() {
        all.insert(*topic, partitions);
    }
}
