//! Decides when an internal topic gets more replicas, and where.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_metadata::decide::reassign::Target;

use crate::auto_create::MAX_REPLICAS;

/// The replicas of one partition.
pub(super) struct Replicas {
    /// As they will be after any reassignment.
    pub(super) target: Vec<i32>,
    pub(super) leader: i32,
    pub(super) in_sync: usize,
    pub(super) is_moving: bool,
}

pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) rack: Option<ByteString>,
    pub(super) takes_replicas: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub(super) min_insync: usize,
    /// The minimum once the topic has all its replicas.
    pub(super) full_min_insync: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Reassign(Vec<Target>),
    SetMinInsync(usize),
}

/// Tells a topic that lacked brokers from one that an operator has made small.
#[derive(Default)]
pub(super) struct Growth {
    is_due: bool,
    /// The replicas of all partitions at the last observation.
    replicas: usize,
    /// The registered brokers at the last observation.
    brokers: Option<usize>,
}

impl Growth {
    /// Returns whether the topic should grow: it was on every broker, or had one replica when it was first seen, and
    /// nobody has removed a replica since.
    pub(super) fn observe(&mut self, partitions: &[Replicas], brokers: usize) -> bool {
        let factors = || partitions.iter().map(|partition| partition.target.len());
        let replicas_before = std::mem::replace(&mut self.replicas, factors().sum());
        let brokers_before = self.brokers.replace(brokers).unwrap_or(brokers);
        let Some(factor) = factors().min() else { return false };
        if self.replicas < replicas_before {
            self.is_due = false;
        }
        let lacked_brokers = factor >= brokers.min(brokers_before) || (factor == 1 && replicas_before == 0);
        self.is_due |= factor < MAX_REPLICAS && lacked_brokers;
        self.is_due
    }

    pub(super) fn next_step(
        &mut self,
        partitions: &[Replicas],
        brokers: &[Broker],
        settings: Settings,
    ) -> Option<Step> {
        debug_assert!(self.is_due, "only a topic that should grow has steps");
        if partitions.iter().any(|partition| partition.target.len() < MAX_REPLICAS) {
            let targets = place(partitions, brokers);
            return (!targets.is_empty()).then_some(Step::Reassign(targets));
        }
        let wanted = settings.full_min_insync.min(MAX_REPLICAS);
        self.is_due = settings.min_insync < wanted;
        let is_in_sync = partitions.iter().all(|partition| !partition.is_moving && partition.in_sync >= MAX_REPLICAS);
        (self.is_due && is_in_sync).then_some(Step::SetMinInsync(wanted))
    }
}

/// Adds replicas in new racks first, and then on the brokers with the fewest. Leaders stay.
fn place(partitions: &[Replicas], brokers: &[Broker]) -> Vec<Target> {
    let mut counts: BTreeMap<i32, usize> = BTreeMap::new();
    for id in partitions.iter().flat_map(|partition| &partition.target) {
        *counts.entry(*id).or_default() += 1;
    }
    let mut targets = Vec::new();
    for (index, partition) in (0..).zip(partitions).filter(|(_, it)| !it.is_moving && it.leader >= 0) {
        let mut target = partition.target.clone();
        while target.len() < MAX_REPLICAS {
            let shares_rack = |new: &Broker| brokers.iter().any(|it| target.contains(&it.id) && it.rack == new.rack);
            let free = brokers.iter().filter(|it| it.takes_replicas && !target.contains(&it.id));
            let Some(best) = free.min_by_key(|it| (shares_rack(it), counts.get(&it.id).copied())) else { break };
            *counts.entry(best.id).or_default() += 1;
            target.push(best.id);
        }
        // A second broker may be there to replace the first, whose drain a second replica would block.
        if target.len() == MAX_REPLICAS && target != partition.target {
            targets.push((index, Some(target)));
        }
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::*;

    const SETTINGS: Settings = Settings { min_insync: 1, full_min_insync: 2 };

    fn on(target: &[i32]) -> Replicas {
        Replicas { target: target.to_vec(), leader: target[0], in_sync: target.len(), is_moving: false }
    }

    /// Each letter is the rack of a broker. One with a capital takes no replicas.
    fn brokers(racks: &str) -> Vec<Broker> {
        let broker = |(id, rack): (i32, char)| Broker {
            id,
            rack: Some(rack.to_string().into()),
            takes_replicas: rack.is_lowercase(),
        };
        (1..).zip(racks.chars()).map(broker).collect()
    }

    #[test]
    fn only_a_topic_that_lacked_brokers_grows() {
        // The replication factor and the number of brokers at each observation.
        for (history, grows) in [
            (&[(1, 1), (2, 2), (2, 3), (2, 3)][..], true),
            (&[(1, 3)], true),
            (&[(2, 3)], false),
            (&[(3, 3), (1, 3), (1, 4)], false),
            (&[(1, 3), (3, 3), (1, 3)], false),
            (&[(3, 3), (2, 3), (2, 2), (2, 3)], true),
        ] {
            let mut growth = Growth::default();
            for &(factor, brokers) in history {
                growth.observe(&[on(&[1, 2, 3][..factor])], brokers);
            }
            assert_eq!(growth.is_due, grows, "{history:?}");
        }
    }

    #[test]
    fn replicas_spread_over_racks_and_usable_brokers() {
        let partitions =
            [on(&[1]), on(&[1]), Replicas { is_moving: true, ..on(&[1]) }, Replicas { leader: -1, ..on(&[1]) }];
        let targets = place(&partitions, &brokers("aaDbbc"));
        assert_eq!(targets, [(0, Some(vec![1, 4, 6])), (1, Some(vec![1, 5, 6]))]);
    }

    #[test]
    fn growth_waits_for_three_brokers() {
        let partitions = [on(&[1]), on(&[1])];
        assert_eq!(place(&partitions, &brokers("aa")), []);
        assert_eq!(place(&partitions, &brokers("aaa")), [0, 1].map(|index| (index, Some(vec![1, 2, 3]))));
    }

    #[test]
    fn the_minimum_rises_once_when_all_replicas_are_in_sync() {
        let mut growth = Growth::default();
        let full = [on(&[1, 2, 3])];
        growth.observe(&[on(&[1])], 1);
        assert_eq!(growth.next_step(&[Replicas { in_sync: 2, ..on(&[1, 2, 3]) }], &[], SETTINGS), None);
        assert_eq!(growth.next_step(&full, &[], SETTINGS), Some(Step::SetMinInsync(2)));
        assert_eq!(growth.next_step(&full, &[], Settings { min_insync: 2, ..SETTINGS }), None);
        assert!(!growth.observe(&full, 3));
    }
}
