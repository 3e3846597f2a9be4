//! Decides whether a broker that runs with a fault gives way. It does so only while fit brokers can do its work.

use std::collections::BTreeSet;

use goatq_metadata::{decide::TopicDefaults, image::MetadataImage};

use super::NodeFault;

/// A copy of the active controller's findings, so that a search through all partitions delays no beacon.
#[derive(Debug)]
pub(crate) struct UnfitNodes {
    pub(crate) faults: Vec<(i32, NodeFault)>,
    /// See [`super::Links::on_probation`].
    pub(crate) on_probation: BTreeSet<i32>,
}

impl UnfitNodes {
    fn faults_of(&self, id: i32) -> impl Iterator<Item = NodeFault> {
        self.faults.iter().filter(move |(other, _)| *other == id).map(|(_, fault)| *fault)
    }

    /// Whether a broker may be fenced, and stays so. If it takes no metadata, fit brokers must be able to lead one of
    /// its partitions. Otherwise it still serves clients, so they must be able to commit in all of them.
    pub(crate) fn gives_way(&self, id: i32, image: &MetadataImage, defaults: &TopicDefaults) -> bool {
        let is_fit = |other: &i32| image.brokers.may_lead(*other) && self.faults_of(*other).next().is_none();
        if self.faults_of(id).next().is_none() || !image.brokers.iter().any(|broker| is_fit(&broker.id)) {
            return false;
        }
        let partitions = image.topics.iter().flat_map(|topic| {
            let policy = defaults.policy(image, &topic.name);
            topic.partitions.iter().map(move |partition| (partition, policy.needed_in_sync(partition)))
        });
        let mut hosted = partitions.filter(|(partition, _)| partition.replicas.contains(&id)).peekable();
        let still_serves = |fault| match fault {
            NodeFault::StalledDisk => self.on_probation.contains(&id),
            NodeFault::UnreachableByBrokers | NodeFault::CannotConnectToBrokers => true,
            _ => false,
        };
        if self.faults_of(id).all(still_serves) {
            return hosted.all(|(partition, needed)| partition.isr.iter().copied().filter(is_fit).count() >= needed);
        }
        hosted.peek().is_none() || hosted.any(|(partition, _)| partition.isr.iter().chain(&partition.elr).any(is_fit))
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::record::{PartitionRecord, RegisterBrokerRecord, TopicRecord};
    use goatq_metadata::replay::replay;
    use goatq_protocol::Uuid;

    use super::*;

    /// Returns a partition of each replication factor, on the first brokers.
    fn image(brokers: i32, factors: &[i32]) -> MetadataImage {
        let (mut image, topic_id) = (MetadataImage::default(), Uuid::from_u128(500));
        for broker_id in 1..=brokers {
            let broker = RegisterBrokerRecord { broker_id, broker_epoch: 1, fenced: false, ..Default::default() };
            replay(&mut image, &broker.into()).unwrap();
        }
        replay(&mut image, &TopicRecord { name: "t".into(), topic_id }.into()).unwrap();
        for (partition_id, factor) in (0..).zip(factors) {
            let replicas = Vec::from_iter(1..=*factor);
            let (isr, directories) = (replicas.clone(), vec![Uuid::ZERO; replicas.len()]);
            let partition =
                PartitionRecord { topic_id, partition_id, replicas, directories, isr, leader: 1, ..Default::default() };
            replay(&mut image, &partition.into()).unwrap();
        }
        image
    }

    #[test]
    fn a_bad_link_fences_no_broker_that_a_partition_needs() {
        let defaults = TopicDefaults { min_insync_replicas: 2, ..TopicDefaults::default() };
        for fault in [NodeFault::UnreachableByBrokers, NodeFault::CannotConnectToBrokers] {
            let unfit = UnfitNodes { faults: vec![(1, fault)], on_probation: BTreeSet::new() };
            for (factors, expected) in [(&[3][..], true), (&[1, 3], false), (&[2, 3], false)] {
                assert_eq!(unfit.gives_way(1, &image(3, factors), &defaults), expected, "{fault:?} {factors:?}");
            }
        }
    }

    #[test]
    fn a_broker_gives_way_only_to_fit_ones() {
        let defaults = TopicDefaults { min_insync_replicas: 2, ..TopicDefaults::default() };
        for (brokers, stalled, factors, during_stall, on_probation) in [
            (3, 0, &[3][..], false, false),
            (3, 1, &[3], true, true),
            (3, 1, &[], true, true),
            (3, 2, &[3], true, false),
            (3, 3, &[3], false, false),
            (3, 1, &[1], false, false),
            (3, 1, &[1, 3], true, false),
            (2, 1, &[2], true, false),
            (1, 1, &[], false, false),
        ] {
            let gives_way = |on_probation| {
                let faults = (1..=stalled).map(|id| (id, NodeFault::StalledDisk)).collect();
                UnfitNodes { faults, on_probation }.gives_way(1, &image(brokers, factors), &defaults)
            };
            let found = (gives_way(BTreeSet::new()), gives_way((1..=stalled).collect()));
            assert_eq!(found, (during_stall, on_probation), "{stalled} of {brokers}, {factors:?}");
        }
    }
}
