//! Moves replicas off lost and drained brokers, and fixes rack placement.

use std::collections::BTreeSet;

use super::{PlacementStatus, Reason, safeguards::Need, state::State};

/// Moves replicas from lost and drained brokers to the brokers with the fewest replicas, preferring a rack that the
/// partition does not use yet. The new replica takes the old one's position in the preference order.
pub(super) fn evacuate_brokers(state: &mut State<'_>) {
    for index in 0..state.replicas.len() {
        for replica in state.replicas[index].clone() {
            let reason = match state.standing(replica) {
                PlacementStatus::Lost => Reason::Lost(replica),
                PlacementStatus::Drained => Reason::Drained(replica),
                PlacementStatus::Serving | PlacementStatus::Cordoned | PlacementStatus::Away => continue,
            };
            if !state.can_add_changes(1) {
                return;
            }
            // Without a leader, a new replica cannot catch up.
            if state.partition(index).leader < 0 {
                state.stuck(index, reason);
                continue;
            }
            let eligible = targets(state, index, &reason).into_iter();
            let racks: Vec<(usize, i32)> = eligible.map(|to| (state.racks_after(index, replica, to), to)).collect();
            // Wait for a broker that is busy or has yet to report, rather than accept a worse rack.
            let unreported = state.members().into_iter().filter(|to| state.is_unreported(*to));
            let awaited = unreported.map(|to| state.racks_after(index, replica, to));
            let most_racks = racks.iter().map(|(racks, _)| *racks).chain(awaited).max();
            let ready = racks.iter().filter(|(racks, to)| Some(*racks) == most_racks && state.may_receive(*to));
            let best = ready.map(|(_, to)| *to).min_by_key(|to| {
                let leaves_rack = state.leaves_leader_rack(index, replica, *to);
                (leaves_rack, state.held[to].len(), state.held_of(*to, index), state.bytes_of(*to), *to)
            });
            match best {
                Some(target) => state.replace_replica(index, replica, target, reason),
                None if racks.is_empty() => state.stuck(index, reason),
                // A later plan moves it, once other moves have completed.
                None => {}
            }
        }
    }
}

/// Returns the brokers that may replace a replica. A drain falls back on those that the balancer would not choose.
fn targets(state: &State<'_>, index: usize, reason: &Reason) -> Vec<i32> {
    // Going back to a replica that a reassignment is removing would cancel that, and it may be an operator's.
    let would_cancel = |to: i32| {
        let partition = state.partition(index);
        matches!(reason, Reason::Lost(id) if partition.adding.contains(id)) && partition.in_sync.contains(&to)
    };
    let eligible = |need| {
        Vec::from_iter(state.members().into_iter().filter(|to| state.can_host(*to, index, need) && !would_cancel(*to)))
    };
    let preferred = eligible(Need::Automatic);
    if preferred.is_empty() { eligible(Need::of(reason)) } else { preferred }
}

/// Spreads partitions over more racks where possible.
pub(super) fn spread_over_racks(state: &mut State<'_>) {
    let members = state.members();
    let racks: BTreeSet<_> = members.iter().map(|broker| state.rack(*broker)).collect();
    if racks.len() < 2 {
        return;
    }
    for index in 0..state.replicas.len() {
        if !state.can_add_changes(1) {
            return;
        }
        let current_racks = state.racks_now(index);
        if current_racks >= racks.len().min(state.replicas[index].len()) || !state.may_change(index) {
            continue;
        }
        // Move the least preferred replica first.
        let found = state.replicas[index].iter().rev().find_map(|replica| {
            let better = |broker: &i32| {
                state.can_host(*broker, index, Need::Automatic)
                    && state.may_receive(*broker)
                    && state.racks_after(index, *replica, *broker) > current_racks
            };
            let free = members.iter().copied().filter(better);
            let target =
                free.min_by_key(|broker| (state.held[broker].len(), state.held_of(*broker, index), *broker))?;
            Some((*replica, target))
        });
        if let Some((from, to)) = found {
            state.replace_replica(index, from, to, Reason::Racks);
        }
    }
}
