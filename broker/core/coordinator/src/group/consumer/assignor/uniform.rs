//! The uniform assignor balances partition counts as far as subscriptions allow, and otherwise keeps existing
//! assignments.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::{PartitionId, Uuid};

use super::assignee::Assignee;
use crate::group::state::partitions::Partitions;

pub(super) fn assign(members: Vec<Assignee<'_>>, topics: &BTreeMap<Uuid, i32>) -> BTreeMap<ByteString, Partitions> {
    let all = topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (*topic, partition)));
    let mut unassigned: BTreeSet<PartitionId> = all.collect();
    let mut assignments: Vec<BTreeSet<PartitionId>> = Vec::with_capacity(members.len());
    for member in &members {
        let before = member.previous.iter().filter(|(topic, _)| member.topics.contains(topic));
        let before = before.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)));
        // Drop partitions that no longer exist or that an earlier member has already kept.
        assignments.push(before.filter(|topic_partition| unassigned.remove(topic_partition)).collect());
    }
    if members.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        assign_homogeneous(&mut assignments, unassigned);
    } else {
        assign_heterogeneous(&members, &mut assignments, unassigned);
    }
    members.iter().map(|member| member.id.clone()).zip(assignments.into_iter().map(by_topic)).collect()
}

/// Balances identical subscriptions: members above their quota give the excess to those below it.
fn assign_homogeneous(assignments: &mut [BTreeSet<PartitionId>], mut unassigned: BTreeSet<PartitionId>) {
    let Some(members) = std::num::NonZeroUsize::new(assignments.len()) else { return };
    let all = assignments.iter().map(BTreeSet::len).sum::<usize>() + unassigned.len();
    let min_quota = all / members;
    let mut extra = all % members;
    // Extra partitions go first to members already above the minimum, then to the others in order.
    let mut quotas = vec![min_quota; assignments.len()];
    for has_more in [true, false] {
        for (quota, assignment) in quotas.iter_mut().zip(assignments.iter()) {
            if extra > 0 && *quota == min_quota && (assignment.len() > min_quota) == has_more {
                *quota += 1;
                extra -= 1;
            }
        }
    }
    for (assignment, quota) in assignments.iter_mut().zip(&quotas) {
        while assignment.len() > *quota {
            unassigned.extend(assignment.pop_last());
        }
    }
    for (assignment, quota) in assignments.iter_mut().zip(&quotas) {
        while assignment.len() < *quota {
            let Some(next) = unassigned.pop_first() else { return };
            assignment.insert(next);
        }
    }
}

/// Balances differing subscriptions. Each unassigned partition goes to its least loaded subscriber. Partitions then
/// move to subscribers with at least two fewer, until no such move remains.
fn assign_heterogeneous(
    members: &[Assignee<'_>],
    assignments: &mut [BTreeSet<PartitionId>],
    unassigned: BTreeSet<PartitionId>,
) {
    let mut subscribers: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (index, member) in members.iter().enumerate() {
        member.topics.iter().for_each(|topic| subscribers.entry(*topic).or_default().push(index));
    }
    let least_loaded = |assignments: &[BTreeSet<PartitionId>], topic: &Uuid| {
        subscribers
            .get(topic)
            .and_then(|candidates| candidates.iter().copied().min_by_key(|index| (assignments[*index].len(), *index)))
    };
    // Assign the topics with the fewest subscribers first, since they are the most constrained.
    let mut unassigned: Vec<PartitionId> = unassigned.into_iter().collect();
    unassigned.sort_by_key(|(topic, partition)| (subscribers.get(topic).map_or(0, Vec::len), *topic, *partition));
    for topic_partition in unassigned {
        if let Some(index) = least_loaded(assignments, &topic_partition.0) {
            assignments[index].insert(topic_partition);
        }
    }
    // This terminates because each move reduces the sum of the squared assignment sizes.
    let mut moved = true;
    while std::mem::take(&mut moved) {
        for from in 0..assignments.len() {
            let topics: BTreeSet<Uuid> = assignments[from].iter().map(|(topic, _)| *topic).collect();
            for topic in topics {
                while let Some(to) =
                    least_loaded(assignments, &topic).filter(|to| assignments[*to].len() + 1 < assignments[from].len())
                {
                    let last = assignments[from].range((topic, i32::MIN)..=(topic, i32::MAX)).next_back().copied();
                    let Some(topic_partition) = last else { break };
                    assignments[from].remove(&topic_partition);
                    assignments[to].insert(topic_partition);
                    moved = true;
                }
            }
        }
    }
}

fn by_topic(assignment: BTreeSet<PartitionId>) -> Partitions {
    let mut topics = Partitions::new();
    for (topic, partition) in assignment {
        topics.entry(topic).or_default().insert(partition);
    }
    topics
}
