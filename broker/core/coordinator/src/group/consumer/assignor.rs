//! Kafka's two server-side assignors.
//!
//! Both receive the previous target assignment, to minimize movement, and each topic's partition count. Racks are
//! ignored, as in Kafka since 4.0.

mod assignee;
mod range;
mod uniform;

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_protocol::Uuid;

use crate::group::rules::Assignor;
use crate::group::state::partitions::Partitions;
pub(super) use assignee::Assignee;

impl Assignor {
    /// Computes each member's target assignment. `topics` maps every subscribed topic to its partition count.
    pub(super) fn assign(
        self,
        members: Vec<Assignee<'_>>,
        topics: &BTreeMap<Uuid, i32>,
    ) -> BTreeMap<ByteString, Partitions> {
        match self {
            Self::Uniform => uniform::assign(members, topics),
            Self::Range => range::assign(members, topics),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const TOPICS: u8 = 4;

    fn topic(number: u8) -> Uuid {
        Uuid::from_u128(u128::from(number) + 1)
    }

    /// Maps member numbers to their subscribed topics.
    type Subscriptions = BTreeMap<u8, BTreeSet<u8>>;

    fn subscriptions() -> impl Strategy<Value = Subscriptions> {
        let same = (prop::collection::btree_set(0_u8..9, 1..6), prop::collection::btree_set(0..TOPICS, 0..4));
        let same = same.prop_map(|(members, topics)| members.into_iter().map(|id| (id, topics.clone())).collect());
        let differing = prop::collection::btree_map(0_u8..9, prop::collection::btree_set(0..TOPICS, 0..4), 1..6);
        prop_oneof![same, differing]
    }

    fn assign(
        assignor: Assignor,
        subscriptions: &Subscriptions,
        counts: &[i32],
        before: &BTreeMap<ByteString, Partitions>,
    ) -> BTreeMap<ByteString, Partitions> {
        let ids: Vec<ByteString> = subscriptions.keys().map(|number| format!("m{number}").into()).collect();
        let members = ids.iter().zip(subscriptions.values()).map(|(id, topics)| Assignee {
            id,
            instance: None,
            topics: topics.iter().map(|number| topic(*number)).collect(),
            previous: before.get(id).cloned().unwrap_or_default(),
        });
        let used: BTreeSet<u8> = subscriptions.values().flatten().copied().collect();
        let topics = used.into_iter().map(|number| (topic(number), counts[usize::from(number)])).collect();
        assignor.assign(members.collect(), &topics)
    }

    proptest! {
        #[test]
        fn each_subscribed_partition_is_assigned_to_one_subscriber(
            (first, then) in (subscriptions(), subscriptions()),
            counts in prop::collection::vec(0_i32..12, usize::from(TOPICS)),
        ) {
            for assignor in [Assignor::Uniform, Assignor::Range] {
                let before = assign(assignor, &first, &counts, &BTreeMap::new());
                let after = assign(assignor, &then, &counts, &before);
                let mut held = BTreeSet::new();
                for (number, wants) in &then {
                    for (id, partitions) in &after[&*format!("m{number}")] {
                        prop_assert!(wants.iter().any(|wanted| topic(*wanted) == *id));
                        prop_assert!(partitions.iter().all(|partition| held.insert((*id, *partition))));
                    }
                }
                let wanted: BTreeSet<u8> = then.values().flatten().copied().collect();
                let all: i32 = wanted.iter().map(|number| counts[usize::from(*number)]).sum();
                prop_assert_eq!(held.len(), usize::try_from(all).unwrap());
                prop_assert_eq!(&assign(assignor, &then, &counts, &after), &after, "reassigning an unchanged group must move nothing");
            }
        }

        #[test]
        fn equal_subscriptions_get_balanced_assignments(
            members in 1_u8..9,
            gone in 0_u8..9,
            counts in prop::collection::vec(0_i32..12, usize::from(TOPICS)),
        ) {
            let all: BTreeSet<u8> = (0..TOPICS).collect();
            let mut wanted: Subscriptions = (0..members).map(|number| (number, all.clone())).collect();
            let before = assign(Assignor::Uniform, &wanted, &counts, &BTreeMap::new());
            if wanted.len() > 1 {
                wanted.remove(&gone);
            }
            let after = assign(Assignor::Uniform, &wanted, &counts, &before);
            let size = |partitions: &Partitions| partitions.values().map(BTreeSet::len).sum::<usize>();
            let (least, most) = (after.values().map(size).min().unwrap(), after.values().map(size).max().unwrap());
            prop_assert!(most - least <= 1, "{after:?}");
            for (id, had) in before.iter().filter(|(id, _)| after.contains_key(*id)) {
                let kept = had.iter().all(|(topic, all)| after[id].get(topic).is_some_and(|now| all.is_subset(now)));
                prop_assert!(kept, "remaining members must keep their partitions when one leaves");
            }
        }
    }

    #[test]
    fn range_colocates_equal_partition_numbers() {
        let all: BTreeSet<u8> = [0, 1].into();
        let subscriptions: Subscriptions = (0..2).map(|number| (number, all.clone())).collect();
        let assigned = assign(Assignor::Range, &subscriptions, &[3, 3, 0, 0], &BTreeMap::new());
        let numbers =
            |id: &str| assigned[id].values().map(|all| all.iter().copied().collect()).collect::<Vec<Vec<i32>>>();
        assert_eq!((numbers("m0"), numbers("m1")), (vec![vec![0, 1]; 2], vec![vec![2]; 2]));
    }
}
