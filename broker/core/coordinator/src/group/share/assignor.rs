//! The share group assignor. As far as subscriptions allow, every partition gets a member and every member gets a
//! partition.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_protocol::Uuid;

use crate::group::state::partitions::Partitions;

/// Computes each member's assignment. The result is deterministic for given members and partitions.
pub(super) fn assign(
    members: &BTreeMap<&ByteString, BTreeSet<Uuid>>,
    partitions: &Partitions,
) -> BTreeMap<ByteString, Partitions> {
    let mut assigned: BTreeMap<ByteString, Partitions> =
        members.keys().map(|id| ((*id).clone(), Partitions::new())).collect();
    let mut member_counts: BTreeMap<(Uuid, i32), usize> = BTreeMap::new();
    let mut assign_to =
        |to: &ByteString, (topic, partition): (Uuid, i32), member_counts: &mut BTreeMap<(Uuid, i32), usize>| {
            if let Some(assignment) = assigned.get_mut(to) {
                assignment.entry(topic).or_default().insert(partition);
            }
            *member_counts.entry((topic, partition)).or_default() += 1;
        };
    let mut next = 0;
    let mut served: BTreeSet<&ByteString> = BTreeSet::new();
    for (topic, all) in partitions {
        let subscribers: Vec<&ByteString> =
            members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(id, _)| *id).collect();
        for partition in all.iter().filter(|_| !subscribers.is_empty()) {
            let to = subscribers[next % subscribers.len()];
            next += 1;
            served.insert(to);
            assign_to(to, (*topic, *partition), &mut member_counts);
        }
    }
    for (id, topics) in members.iter().filter(|(id, _)| !served.contains(**id)) {
        let candidates = member_counts.iter().filter(|((topic, _), _)| topics.contains(topic));
        let least_shared = candidates
            .min_by_key(|(topic_partition, count)| (**count, **topic_partition))
            .map(|(topic_partition, _)| *topic_partition);
        if let Some(topic_partition) = least_shared {
            assign_to(id, topic_partition, &mut member_counts);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_member_is_idle_and_no_partition_is_unassigned(
            wanted in prop::collection::btree_map(0_u8..9, prop::collection::btree_set(0_u128..3, 0..4), 1..7),
            counts in prop::collection::vec(0_i32..6, 3),
        ) {
            let ids: Vec<ByteString> = wanted.keys().map(|number| format!("m{number}").into()).collect();
            let topics = wanted.values().map(|topics| topics.iter().map(|topic| Uuid::from_u128(*topic)).collect());
            let members: BTreeMap<&ByteString, BTreeSet<Uuid>> = ids.iter().zip(topics).collect();
            let partitions: Partitions = (0..).zip(&counts)
                .filter(|(_, count)| **count > 0)
                .map(|(topic, count)| (Uuid::from_u128(topic), (0..*count).collect()))
                .collect();
            let assigned = assign(&members, &partitions);
            for (id, topics) in &members {
                let has = &assigned[*id];
                prop_assert!(has.keys().all(|topic| topics.contains(topic)));
                prop_assert_eq!(has.is_empty(), !topics.iter().any(|topic| partitions.contains_key(topic)));
            }
            for (topic, all) in partitions.iter().filter(|(topic, _)| members.values().any(|wants| wants.contains(*topic))) {
                let given: BTreeSet<i32> =
                    assigned.values().filter_map(|has| has.get(topic)).flatten().copied().collect();
                prop_assert_eq!(&given, all);
            }
        }

        #[test]
        fn equal_subscriptions_get_balanced_assignments(members in 1_usize..9, count in 1_i32..9) {
            let topic = Uuid::from_u128(1);
            let ids: Vec<ByteString> = (0..members).map(|number| format!("m{number}").into()).collect();
            let all = ids.iter().map(|id| (id, BTreeSet::from([topic]))).collect();
            let assigned = assign(&all, &BTreeMap::from([(topic, (0..count).collect())]));
            let sizes: Vec<usize> = assigned.values().map(|has| has.values().map(BTreeSet::len).sum()).collect();
            prop_assert!(sizes.iter().max().unwrap() - sizes.iter().min().unwrap() <= 1, "{sizes:?}");
        }
    }
}
