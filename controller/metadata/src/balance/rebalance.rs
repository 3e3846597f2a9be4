//! Balances replica counts, bytes and preferred leaders across brokers.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use super::{Reason, state::State};

/// A more loaded and a less loaded broker, each with its count.
type Pair = ((i32, usize), (i32, usize));
/// A transfer: the partition, the source broker and the target broker.
type Step = (usize, i32, i32);

/// Returns the broker pairs whose difference exceeds the tolerance, largest difference first.
fn imbalanced_pairs(state: &State<'_>, members: &[i32], count: impl Fn(&State<'_>, i32) -> usize) -> Vec<Pair> {
    let counts: Vec<(i32, usize)> = members.iter().map(|broker| (*broker, count(state, *broker))).collect();
    let total: usize = counts.iter().map(|(_, count)| count).sum();
    let mean = total.checked_div(counts.len()).unwrap_or(0);
    let slack = (mean.saturating_mul(state.limits.spread_percent) / 100).max(1);
    let mut pairs = Vec::new();
    for most in &counts {
        let less = counts.iter().filter(|least| most.1.saturating_sub(least.1) > slack);
        pairs.extend(less.map(|least| (*most, *least)));
    }
    pairs.sort_by_key(|(most, least)| (Reverse(most.1 - least.1), most.0, least.0));
    pairs
}

/// Finds the shortest chain of transfers from one broker to another. `step` returns a partition that one broker can
/// transfer to another. If there is no chain, returns the set of reachable brokers.
fn shortest_path(
    members: &[i32],
    from: i32,
    to: i32,
    mut step: impl FnMut(i32, i32) -> Option<usize>,
) -> Result<Vec<Step>, BTreeSet<i32>> {
    let mut predecessors: BTreeMap<i32, (i32, usize)> = BTreeMap::new();
    let mut seen = BTreeSet::from([from]);
    let mut queue = VecDeque::from([from]);
    while let Some(current) = queue.pop_front() {
        // Try the destination first: most paths have one step.
        let others = std::iter::once(to).chain(members.iter().copied());
        for next in others {
            if seen.contains(&next) {
                continue;
            }
            let Some(partition) = step(current, next) else { continue };
            predecessors.insert(next, (current, partition));
            seen.insert(next);
            queue.push_back(next);
            if next == to {
                let mut steps = Vec::new();
                let mut at = to;
                while let Some((before, partition)) = predecessors.get(&at) {
                    steps.push((*partition, *before, at));
                    at = *before;
                }
                steps.reverse();
                return Ok(steps);
            }
        }
    }
    Err(seen)
}

/// Returns the path for the most imbalanced pair of brokers that has one.
///
/// Results of `step` are cached, because it scans all of a broker's partitions. Reachability is also cached per broker:
/// with unequal racks, brokers in small racks permanently hold more replicas and have no path to the others.
fn best(
    state: &State<'_>,
    members: &[i32],
    count: impl Fn(&State<'_>, i32) -> usize,
    step: impl Fn(&State<'_>, i32, i32) -> Option<usize>,
) -> Option<(Vec<Step>, Pair)> {
    let mut steps: BTreeMap<(i32, i32), Option<usize>> = BTreeMap::new();
    let mut reached: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    for (most, least) in imbalanced_pairs(state, members, count) {
        if reached.get(&most.0).is_some_and(|reached| !reached.contains(&least.0)) {
            continue;
        }
        let step = |from, to| *steps.entry((from, to)).or_insert_with(|| step(state, from, to));
        match shortest_path(members, most.0, least.0, step) {
            Ok(path) => return Some((path, (most, least))),
            Err(others) => drop(reached.insert(most.0, others)),
        }
    }
    None
}

/// Transfers between brokers until `count` is roughly equal on all of them. `step` returns a possible transfer; `apply`
/// applies all steps of a path, or none.
fn equalize(
    state: &mut State<'_>,
    count: impl Fn(&State<'_>, i32) -> usize,
    step: impl Fn(&State<'_>, i32, i32) -> Option<usize>,
    apply: impl Fn(&mut State<'_>, &[Step], Pair) -> bool,
) {
    let members = state.members();
    while state.can_add_changes(1) {
        let Some((steps, pair)) = best(state, &members, &count, &step) else { return };
        if !state.can_add_changes(steps.len()) || !apply(state, &steps, pair) {
            return;
        }
    }
}

/// Balances replica counts.
pub(super) fn replicas(state: &mut State<'_>) {
    equalize(
        state,
        |state, broker| state.held[&broker].len(),
        replica_to_move,
        |state, steps, (most, least)| {
            let parts: BTreeSet<usize> = steps.iter().map(|(at, _, _)| *at).collect();
            if parts.len() < steps.len() {
                return false;
            }
            for (at, from, to) in steps {
                state.replace_replica(*at, *from, *to, Reason::Replicas { most, least });
            }
            true
        },
    );
}

/// Picks the replica to move. Prefers the topic with the largest surplus on the source, then followers over leaders,
/// then the size that best balances the two brokers.
fn replica_to_move(state: &State<'_>, from: i32, to: i32) -> Option<usize> {
    if !state.may_receive(to) {
        return None;
    }
    let gap = i128::from(state.bytes_of(from)) - i128::from(state.bytes_of(to));
    let held = state.held.get(&from)?;
    let movable = held.iter().copied().filter(|at| state.may_move(*at, from, to));
    movable.max_by_key(|at| {
        let topic = signed(state.held_of(from, *at)) - signed(state.held_of(to, *at));
        let follows = state.partition(*at).leader != from;
        let remaining_gap = (gap - 2 * i128::from(state.partition(*at).bytes)).abs();
        (topic, follows, Reverse(remaining_gap), Reverse(*at))
    })
}

fn signed(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Balances bytes without changing replica counts.
pub(super) fn bytes(state: &mut State<'_>) {
    let members = state.members();
    while state.can_add_changes(1) {
        let sizes: Vec<(i32, u64)> = members.iter().map(|broker| (*broker, state.bytes_of(*broker))).collect();
        let total: u128 = sizes.iter().map(|(_, bytes)| u128::from(*bytes)).sum();
        let mean = total / u128::try_from(sizes.len().max(1)).unwrap_or(1);
        let slack = (mean * u128::from(state.limits.bytes_percent) / 100).max(u128::from(state.limits.bytes_floor));
        let (Some(most), Some(least)) =
            (sizes.iter().max_by_key(|(_, bytes)| *bytes), sizes.iter().min_by_key(|(_, bytes)| *bytes))
        else {
            return;
        };
        let gap = most.1 - least.1;
        if u128::from(gap) <= slack {
            return;
        }
        if !state.can_add_changes(2) {
            return;
        }
        let Some((large, small)) = best_swap(state, most.0, least.0, gap) else { return };
        let reason = Reason::Bytes { most: *most, least: *least };
        state.replace_replica(large, most.0, least.0, reason.clone());
        state.replace_replica(small, least.0, most.0, reason);
    }
}

/// Swap candidates examined on each side of the ideal size.
const NEIGHBOURS: usize = 8;

/// Finds the swap of a larger and a smaller partition that best narrows the gap between two brokers.
fn best_swap(state: &State<'_>, from: i32, to: i32, gap: u64) -> Option<(usize, usize)> {
    let by_size = |broker: i32, other: i32| {
        let held = state.held.get(&broker)?;
        let mut sizes: Vec<(u64, usize)> = held
            .iter()
            .filter(|at| state.may_move(**at, broker, other))
            .map(|at| (state.partition(*at).bytes, *at))
            .collect();
        sizes.sort_unstable();
        Some(sizes)
    };
    let large = by_size(from, to)?;
    let small = by_size(to, from)?;
    let mut best: Option<(u64, usize, usize)> = None;
    for (bytes, at) in &large {
        let ideal = bytes.saturating_sub(gap / 2);
        let near = small.partition_point(|(bytes, _)| *bytes < ideal);
        let around = small.iter().skip(near.saturating_sub(NEIGHBOURS)).take(2 * NEIGHBOURS);
        for (other_bytes, other) in around {
            let difference = bytes.saturating_sub(*other_bytes);
            // Require a minimum gain, or growing partitions could keep replicas moving forever.
            if difference < gap / 20 + 1 || difference > gap - gap / 20 {
                continue;
            }
            let remaining_gap = gap.abs_diff(difference.saturating_mul(2));
            if best.is_none_or(|(known, _, _)| remaining_gap < known) {
                best = Some((remaining_gap, *at, *other));
            }
        }
    }
    best.map(|(_, large, small)| (large, small))
}

/// Balances preferred leader counts.
pub(super) fn leaders(state: &mut State<'_>) {
    equalize(
        state,
        |state, broker| state.preferred[&broker].len(),
        leader_to_move,
        |state, steps, (most, least)| {
            for (at, _, to) in steps {
                state.set_preferred_leader(*at, *to, Reason::Leaders { most, least });
            }
            true
        },
    );
}

/// Picks a partition whose preferred leadership can move to `to`, which must be an in-sync replica.
fn leader_to_move(state: &State<'_>, from: i32, to: i32) -> Option<usize> {
    let preferred = state.preferred.get(&from)?;
    let eligible =
        |at: &usize| state.may_change(*at) && state.can_lead(to, *at) && !state.leaves_leader_rack(*at, from, to);
    preferred.iter().copied().filter(eligible).max_by_key(|at| {
        let topic = signed(state.preferred_of(from, *at)) - signed(state.preferred_of(to, *at));
        (topic, Reverse(*at))
    })
}
