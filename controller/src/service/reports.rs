//! What brokers tell the active controller outside the metadata log: free space, partition sizes and defaults.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::{
    balance::safeguards::BrokerProfile,
    image::{BrokerImage, MetadataImage},
};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Controller, SubmitError, calls::LeaderRequest};

/// A broker's periodic report of its free space and the sizes of its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerReport {
    /// `node.id`.
    pub id: i32,
    /// Free disk space in bytes.
    pub free_bytes: u64,
    /// The index and size in bytes of each replica that is in sync, by topic. Small ones may be omitted.
    pub partitions: Vec<(Uuid, Vec<(i32, u64)>)>,
    pub profile: BrokerProfile,
    /// The size of the replicas that are not in sync.
    pub catching_up_bytes: u64,
}

/// Asks the active controller for the brokers' free space and for the sizes of partitions, given by topic id and index.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DescribeUsage(pub Vec<(Uuid, i32)>);

/// What the brokers last reported.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    /// Free bytes by broker. Brokers that have not reported yet are omitted.
    pub free_bytes: BTreeMap<i32, u64>,
    /// Bytes of each requested partition, in request order; 0 if unknown.
    pub sizes: Vec<u64>,
}

impl LeaderRequest for DescribeUsage {
    const NAME: &'static str = "DescribeUsage";
    type Answer = Usage;

    async fn answer(self, controller: &Controller) -> Result<Usage, SubmitError> {
        if !controller.running.is_leader() {
            return Err(controller.not_leader());
        }
        let reports = controller.running.reports.lock();
        let image = controller.image();
        Ok(Usage {
            free_bytes: reports.0.iter().map(|(id, report)| (*id, report.free_bytes)).collect(),
            sizes: self.0.iter().map(|(topic, index)| reports.size(&image, *topic, *index)).collect(),
        })
    }
}

impl LeaderRequest for BrokerReport {
    const NAME: &'static str = "BrokerReport";
    type Answer = ();

    async fn answer(self, controller: &Controller) -> Result<(), SubmitError> {
        if !controller.running.is_leader() {
            return Err(controller.not_leader());
        }
        controller.running.reports.lock().record(self, &controller.image());
        Ok(())
    }
}

#[derive(Debug)]
struct Received {
    /// The broker's epoch on arrival. Its next process may have another disk or config.
    epoch: Option<i64>,
    free_bytes: u64,
    sizes: BTreeMap<(Uuid, i32), u64>,
    /// The sizes of the replicas that have left since the previous report. Their new brokers may not have reported yet.
    moved_sizes: BTreeMap<(Uuid, i32), u64>,
    profile: BrokerProfile,
    catching_up_bytes: u64,
}

/// The latest report of each broker.
#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<i32, Received>);

impl Reports {
    pub(super) fn full_brokers(&self) -> Vec<i32> {
        self.0.iter().filter(|(_, report)| report.free_bytes == 0).map(|(id, _)| *id).collect()
    }

    fn record(&mut self, report: BrokerReport, image: &MetadataImage) {
        let sizes = report
            .partitions
            .into_iter()
            .flat_map(|(topic, partitions)| partitions.into_iter().map(move |(index, bytes)| ((topic, index), bytes)));
        let epoch = image.brokers.get(report.id).map(|broker| broker.epoch);
        let mut moved_sizes = self.0.remove(&report.id).map(|previous| previous.sizes).unwrap_or_default();
        moved_sizes.retain(|(topic, index), _| {
            let partition = image.topics.any_by_id(topic).and_then(|topic| topic.partition(*index));
            partition.is_some_and(|partition| !partition.replicas.contains(&report.id))
        });
        let received = Received {
            epoch,
            free_bytes: report.free_bytes,
            sizes: sizes.collect(),
            moved_sizes,
            profile: report.profile,
            catching_up_bytes: report.catching_up_bytes,
        };
        self.0.insert(report.id, received);
    }

    /// Returns a partition's size on its leader, or else the largest that any broker has reported.
    pub(super) fn size(&self, image: &MetadataImage, topic: Uuid, index: i32) -> u64 {
        let key = (topic, index);
        let size = |report: &Received| report.sizes.get(&key).or_else(|| report.moved_sizes.get(&key)).copied();
        let on_leader = || size(self.0.get(&image.topics.any_by_id(&topic)?.partition(index)?.leader)?);
        on_leader().or_else(|| self.0.values().filter_map(size).max()).unwrap_or(0)
    }

    /// Returns the profiles of the running brokers, less the space of the replicas that their reports do not include:
    /// those in flight, and those that have arrived since.
    pub(super) fn profiles(&self, image: &MetadataImage) -> BTreeMap<i32, BrokerProfile> {
        let mut missing_bytes: BTreeMap<i32, u64> = BTreeMap::new();
        for topic in image.topics.all() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let is_missing = |id: &&i32| match self.0.get(*id) {
                    Some(report) => !report.sizes.contains_key(&(topic.id, index)),
                    None => partition.adding_replicas.contains(id),
                };
                let size = self.size(image, topic.id, index);
                for id in partition.replicas.iter().filter(is_missing) {
                    *missing_bytes.entry(*id).or_default() += size;
                }
            }
        }
        let profile = |broker: &BrokerImage| {
            let report = self.0.get(&broker.id).filter(|report| report.epoch == Some(broker.epoch))?;
            let mut profile = report.profile.clone();
            profile.set_aside(missing_bytes.get(&broker.id).unwrap_or(&0).saturating_sub(report.catching_up_bytes));
            Some(profile)
        };
        image.brokers.unfenced().filter_map(|broker| Some((broker.id, profile(broker)?))).collect()
    }
}

impl Controller {
    /// Sends the local broker's report to the active controller.
    ///
    /// # Errors
    /// Fails if the controller is unreachable. This is harmless, because every report is complete.
    pub async fn report(&self, report: BrokerReport) -> Result<(), SubmitError> {
        self.call(report).await
    }

    /// Returns the running brokers that the local one cannot reach.
    pub fn unreachable_brokers(&self) -> BTreeSet<i32> {
        let links = self.running.links.links.lock();
        links.suspects().into_iter().filter(|id| links.unreachable_brokers.contains_key(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::record::{PartitionRecord, RegisterBrokerRecord, TopicRecord};
    use goatq_metadata::replay::replay;

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(500);

    fn register(image: &mut MetadataImage, broker_id: i32, broker_epoch: i64) {
        let broker = RegisterBrokerRecord { broker_id, broker_epoch, fenced: false, ..Default::default() };
        replay(image, &broker.into()).unwrap();
    }

    fn report(id: i32, sizes: &[(i32, u64)], usable_bytes: u64, catching_up_bytes: u64) -> BrokerReport {
        BrokerReport {
            id,
            free_bytes: u64::MAX,
            partitions: vec![(TOPIC, sizes.to_vec())],
            profile: BrokerProfile { usable_bytes: Some(usable_bytes), ..BrokerProfile::default() },
            catching_up_bytes,
        }
    }

    #[test]
    fn the_balancer_counts_a_replica_once_however_old_the_report() {
        let mut image = MetadataImage::default();
        register(&mut image, 1, 1);
        register(&mut image, 2, 2);
        replay(&mut image, &TopicRecord { name: "t".into(), topic_id: TOPIC }.into()).unwrap();
        let directories = vec![Uuid::ZERO; 2];
        let partition = PartitionRecord { topic_id: TOPIC, replicas: vec![1, 2], directories, ..Default::default() };
        replay(&mut image, &partition.into()).unwrap();
        let mut reports = Reports::default();
        reports.record(report(1, &[(0, 100)], 5, 0), &image);
        for report in [report(2, &[], 1000, 0), report(2, &[], 960, 40), report(2, &[(0, 100)], 900, 0)] {
            reports.record(report, &image);
            assert_eq!(reports.profiles(&image)[&2].usable_bytes, Some(900));
        }
        // Broker 3 has handed the partition over, and is the first to report after that.
        for report in
            [report(1, &[], 5, 0), report(2, &[], 1000, 0), report(3, &[(0, 100)], 5, 0), report(3, &[], 5, 0)]
        {
            reports.record(report, &image);
        }
        assert_eq!(reports.profiles(&image)[&2].usable_bytes, Some(900));
        register(&mut image, 2, 3);
        assert!(!reports.profiles(&image).contains_key(&2), "the report is from an earlier process");
    }
}
