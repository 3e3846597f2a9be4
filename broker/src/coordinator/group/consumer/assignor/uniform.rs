//! The uniform assignor balances partition counts as far as subscriptions allow, and otherwise keeps existing
//! assignments.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use super::{Assignee, Partitions};

/// A topic id and partition index.
type Place = (Uuid, i32);

pub(super) fn assign(members: Vec<Assignee<'_>>, topics: &BTreeMap<Uuid, i32>) -> BTreeMap<ByteString, Partitions> {
    let all = topics.iter().flat_map(|(topic, count)| (0..*count).map(move |partition| (*topic, partition)));
    let mut free: BTreeSet<Place> = all.collect();
    let mut held: Vec<BTreeSet<Place>> = Vec::with_capacity(members.len());
    for member in &members {
        let before = member.before.iter().filter(|(topic, _)| member.topics.contains(topic));
        let before = before.flat_map(|(topic, partitions)| partitions.iter().map(|partition| (*topic, *partition)));
        // Drop partitions that no longer exist or that an earlier member has already kept.
        held.push(before.filter(|place| free.remove(place)).collect());
    }
    if members.windows(2).all(|pair| pair[0].topics == pair[1].topics) {
        even_out(&mut held, free);
    } else {
        balance(&members, &mut held, free);
    }
    members.iter().map(|member| member.id.clone()).zip(held.into_iter().map(by_topic)).collect()
}

/// Balances identical subscriptions: members above their quota give the excess to those below it.
fn even_out(held: &mut [BTreeSet<Place>], mut free: BTreeSet<Place>) {
    let Some(members) = std::num::NonZeroUsize::new(held.len()) else { return };
    let all = held.iter().map(BTreeSet::len).sum::<usize>() + free.len();
    let (least, mut extra) = (all / members, all % members);
    // Extra partitions go first to members already above the minimum, then to the others in order.
    let mut quotas = vec![least; held.len()];
    for has_more in [true, false] {
        for (quota, places) in quotas.iter_mut().zip(held.iter()) {
            if extra > 0 && *quota == least && (places.len() > least) == has_more {
                *quota += 1;
                extra -= 1;
            }
        }
    }
    for (places, quota) in held.iter_mut().zip(&quotas) {
        while places.len() > *quota {
            free.extend(places.pop_last());
        }
    }
    for (places, quota) in held.iter_mut().zip(&quotas) {
        while places.len() < *quota {
            let Some(next) = free.pop_first() else { return };
            places.insert(next);
        }
    }
}

/// Balances differing subscriptions. Each unassigned partition goes to its least loaded subscriber. Partitions then
/// move to subscribers with at least two fewer, until no such move remains.
fn balance(members: &[Assignee<'_>], held: &mut [BTreeSet<Place>], free: BTreeSet<Place>) {
    let mut wanted: BTreeMap<Uuid, Vec<usize>> = BTreeMap::new();
    for (at, member) in members.iter().enumerate() {
        member.topics.iter().for_each(|topic| wanted.entry(*topic).or_default().push(at));
    }
    let least = |held: &[BTreeSet<Place>], topic: &Uuid| {
        wanted.get(topic).and_then(|who| who.iter().copied().min_by_key(|at| (held[*at].len(), *at)))
    };
    // Assign the topics with the fewest subscribers first, since they are the most constrained.
    let mut free: Vec<Place> = free.into_iter().collect();
    free.sort_by_key(|(topic, partition)| (wanted.get(topic).map_or(0, Vec::len), *topic, *partition));
    for place in free {
        if let Some(at) = least(held, &place.0) {
            held[at].insert(place);
        }
    }
    // This terminates because each move reduces the sum of the squared assignment sizes.
    let mut moved = true;
    while std::mem::take(&mut moved) {
        for from in 0..held.len() {
            let topics: BTreeSet<Uuid> = held[from].iter().map(|(topic, _)| *topic).collect();
            for topic in topics {
                while let Some(to) = least(held, &topic).filter(|to| held[*to].len() + 1 < held[from].len()) {
                    let last = held[from].range((topic, i32::MIN)..=(topic, i32::MAX)).next_back().copied();
                    let Some(place) = last else { break };
                    held[from].remove(&place);
                    held[to].insert(place);
                    moved = true;
                }
            }
        }
    }
}

fn by_topic(places: BTreeSet<Place>) -> Partitions {
    let mut topics = Partitions::new();
    for (topic, partition) in places {
        topics.entry(topic).or_default().insert(partition);
    }
    topics
}
