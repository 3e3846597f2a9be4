//! Pure rules: what quorum recovery changes in the metadata, and what each partition may lose.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::{
    durability::Marks,
    image::{MetadataImage, PartitionImage},
    record::{BrokerChangeRecord, BrokerEpochRecord, MetadataRecord, PartitionChangeRecord, ProducerIdsRecord},
};
use goatq_protocol::Uuid;

/// Producer ids that recovery skips: the lost voters may have allocated blocks that the survivor never saw.
const PRODUCER_ID_GAP: i64 = 1_000_000_000;
/// Broker epochs that recovery skips, for the same reason.
const BROKER_EPOCH_GAP: i64 = 1_000_000;

/// A partition log on the survivor.
#[derive(Clone, Copy, Debug)]
pub struct LocalReplica {
    /// The log directory that holds it.
    pub directory: Uuid,
    /// Its log end offset.
    pub end_offset: i64,
    /// The leader epoch of its last batch, or -1.
    pub last_epoch: i32,
}

/// What recovery does with a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionOutcome {
    /// This surviving broker leads. It was in sync, or an eligible leader, when the survivor's metadata log ended.
    InSync(i32),
    /// The survivor leads although it was out of sync. Records past its log end offset are lost.
    OutOfSync,
    /// No in-sync replica survives and the survivor has no copy. The partition is left as it is.
    Unavailable,
}

/// The metadata changes of a recovery.
#[derive(Debug, Default)]
pub struct RecoveryPlan {
    /// The outcome for each partition, by topic id and index.
    pub partitions: BTreeMap<(Uuid, i32), PartitionOutcome>,
    pub(super) records: Vec<MetadataRecord>,
}

impl RecoveryPlan {
    /// Plans to continue without the brokers in `lost`. `local` lists the logs that node `survivor` holds.
    pub fn new(
        image: &MetadataImage,
        survivor: i32,
        lost: &BTreeSet<i32>,
        local: &BTreeMap<(Uuid, i32), LocalReplica>,
    ) -> Self {
        let mut plan = Self::default();
        let next_producer_id = image.next_producer_id.saturating_add(PRODUCER_ID_GAP);
        plan.records.push(ProducerIdsRecord { next_producer_id, ..ProducerIdsRecord::default() }.into());
        let next_broker_epoch = image.next_broker_epoch.saturating_add(BROKER_EPOCH_GAP);
        plan.records.push(BrokerEpochRecord { next_broker_epoch }.into());
        for broker in image.brokers.unfenced().filter(|broker| lost.contains(&broker.id)) {
            let broker_id = broker.id;
            let broker_epoch = broker.epoch;
            plan.records.push(BrokerChangeRecord { broker_id, broker_epoch, fenced: 1, ..Default::default() }.into());
        }
        for topic in image.topics.all() {
            for (index, partition) in (0..).zip(&topic.partitions) {
                let key = (topic.id, index);
                let local = local.get(&key).filter(|_| partition.replicas.contains(&survivor));
                let survives = |id: i32| if id == survivor { local.is_some() } else { !lost.contains(&id) };
                let outcome = plan.add_partition(image, key, partition, survives, local.map(|log| (survivor, log)));
                plan.partitions.insert(key, outcome);
            }
        }
        plan
    }

    fn add_partition(
        &mut self,
        image: &MetadataImage,
        (topic_id, partition_id): (Uuid, i32),
        partition: &PartitionImage,
        survives: impl Fn(i32) -> bool,
        local: Option<(i32, &LocalReplica)>,
    ) -> PartitionOutcome {
        let surviving = |ids: &[i32]| ids.iter().copied().filter(|id| survives(*id)).collect::<Vec<_>>();
        let mut isr = surviving(&partition.isr);
        let mut elr = surviving(&partition.elr);
        if isr.is_empty() {
            isr.extend(elr.pop());
        }
        let (leader, outcome) = match (isr.iter().find(|id| **id == partition.leader).or(isr.first()), local) {
            (Some(leader), _) => (*leader, PartitionOutcome::InSync(*leader)),
            (None, Some((survivor, _))) => (survivor, PartitionOutcome::OutOfSync),
            (None, None) => return PartitionOutcome::Unavailable,
        };
        // A fenced broker takes over when it is unfenced, as the only member of the ISR.
        // So does a marked replica, when it has compared its log.
        let is_marked = Marks::of(image, (topic_id, partition_id)).is_crashed(leader);
        let active =
            if image.brokers.may_lead(leader) && !is_marked { leader } else { goatq_metadata::image::NO_LEADER };
        let new_epoch = PartitionChangeRecord { topic_id, partition_id, leader: active, ..Default::default() };
        // The partition log may be newer than the metadata log. Each record raises the leader epoch by one.
        let last_epoch = local.map_or(-1, |(_, log)| log.last_epoch);
        self.records.extend((partition.leader_epoch..last_epoch).map(|_| new_epoch.clone().into()));
        let directory = |(id, known): (&i32, &Uuid)| match local {
            Some((survivor, log)) if survivor == *id => log.directory,
            _ => *known,
        };
        let change = PartitionChangeRecord {
            isr: Some(if isr.is_empty() { vec![leader] } else { isr }),
            elr: Some(elr),
            last_known_elr: Some(Vec::new()),
            directories: Some(partition.replicas.iter().zip(&partition.directories).map(directory).collect()),
            unclean: outcome == PartitionOutcome::OutOfSync,
            ..new_epoch
        };
        self.records.push(change.into());
        outcome
    }
}

#[cfg(test)]
mod tests {
    use goatq_metadata::{
        record::{PartitionRecord, RegisterBrokerRecord, TopicRecord},
        replay::replay,
    };

    use super::*;

    const TOPIC: Uuid = Uuid::from_u128(1 << 80);

    /// Recovers a partition on brokers 1 to 4, at leader epoch 5, from node 1 after nodes 2 and 3 are lost.
    fn recover(isr: &[i32], elr: &[i32], last_epoch: Option<i32>) -> (PartitionOutcome, PartitionImage) {
        let mut image = MetadataImage::default();
        for broker_id in 1..=4 {
            replay(&mut image, &RegisterBrokerRecord { broker_id, fenced: false, ..Default::default() }.into())
                .unwrap();
        }
        replay(&mut image, &TopicRecord { name: "orders".into(), topic_id: TOPIC }.into()).unwrap();
        let partition = PartitionRecord {
            topic_id: TOPIC,
            replicas: vec![1, 2, 3, 4],
            directories: vec![Uuid::ZERO; 4],
            isr: isr.to_vec(),
            elr: elr.to_vec(),
            leader: isr[0],
            leader_epoch: 5,
            ..Default::default()
        };
        replay(&mut image, &partition.into()).unwrap();
        let log =
            last_epoch.map(|last_epoch| ((TOPIC, 0), LocalReplica { directory: TOPIC, end_offset: 9, last_epoch }));
        let plan = RecoveryPlan::new(&image, 1, &[2, 3].into(), &log.into_iter().collect());
        plan.records.iter().for_each(|record| replay(&mut image, record).unwrap());
        assert_eq!(image.brokers.unfenced().map(|broker| broker.id).collect::<Vec<_>>(), [1, 4]);
        assert_eq!(image.next_producer_id, PRODUCER_ID_GAP);
        (plan.partitions[&(TOPIC, 0)], image.topics.by_id(&TOPIC).unwrap().partition(0).unwrap().clone())
    }

    #[test]
    fn a_surviving_in_sync_replica_leads() {
        for (isr, elr, leader) in [(&[2, 1, 3][..], &[][..], 1), (&[2, 4], &[], 4), (&[2], &[1, 3], 1)] {
            let (outcome, after) = recover(isr, elr, Some(5));
            assert_eq!(outcome, PartitionOutcome::InSync(leader));
            assert_eq!((after.leader, after.isr, after.elr, after.unclean_epoch), (leader, vec![leader], vec![], -1));
        }
    }

    #[test]
    fn an_out_of_sync_survivor_leads_by_unclean_election() {
        let (outcome, after) = recover(&[2, 3], &[], Some(4));
        assert_eq!((outcome, after.leader, after.unclean_epoch), (PartitionOutcome::OutOfSync, 1, 6));
    }

    #[test]
    fn a_survivor_without_the_log_does_not_lead() {
        let (outcome, after) = recover(&[2, 1], &[], None);
        assert_eq!((outcome, after.partition_epoch), (PartitionOutcome::Unavailable, 0));
    }

    #[test]
    fn the_leader_epoch_exceeds_every_epoch_in_the_log() {
        assert_eq!(recover(&[1], &[], Some(8)).1.leader_epoch, 9);
    }
}
