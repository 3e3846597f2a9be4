//! Hands the leaderships in a full or stalled log directory to other in-sync replicas.
//!
//! The leader proposes an ISR without itself and the followers that decline records too. It cannot rejoin, and so
//! cannot be elected, while it declines the records of a leader that stores them. The proposals need only the metadata:
//! a hung write may hold the partition's locks, and a log on a full disk may not exist. The controller rejects a
//! proposal whose partition epoch is stale.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::Controller;
use goatq_metadata::decide::alter_partition::{AlterPartition, NewIsr};
use goatq_metadata::durability::CommitPolicy;
use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::directories::Directories;
use goatq_partition::replication::leader::UNKNOWN_EPOCH;
use goatq_partition::{PartitionRegistry, can_store};
use goatq_protocol::Uuid;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use tokio::time::{sleep, timeout};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_PARTITIONS_PER_REQUEST: usize = 1_000;

/// The task that gives up leaderships.
pub struct Resigner {
    pub node_id: i32,
    pub controller: Controller,
    pub directories: Arc<Directories>,
    pub partitions: Arc<PartitionRegistry>,
}

impl Resigner {
    /// Never returns.
    pub async fn run(self) {
        let mut backoff = ExponentialBackoff::BACKGROUND_REQUEST;
        let log_limiter = SharedLogLimiter::default();
        loop {
            // The first delay is also how often the directories are checked.
            sleep(backoff.next_delay()).await;
            self.release_producers();
            let image = self.controller.image();
            let proposals = self.proposals(&image);
            if proposals.is_empty() {
                backoff.reset();
                continue;
            }
            let Some(broker) = image.brokers.get(self.node_id) else {
                backoff.reset();
                continue;
            };
            let partitions = proposals.len();
            log_limited!(
                log_limiter,
                warn,
                partitions,
                "a log directory is full or stalled; handing its leaderships to in-sync replicas"
            );
            let requests = proposals.chunks(MAX_PARTITIONS_PER_REQUEST).map(|chunk| {
                let broker_id = self.node_id;
                let broker_epoch = broker.epoch;
                self.controller.submit(AlterPartition { broker_id, broker_epoch, partitions: chunk.to_vec() })
            });
            // The next image shows which proposals took effect.
            let _ = timeout(REQUEST_TIMEOUT, join_all(requests)).await;
        }
    }

    /// Fails the Produce requests that wait for a stalled disk.
    fn release_producers(&self) {
        if self.directories.open().iter().any(|dir| dir.health().stall().is_stalled()) {
            let partitions = self.partitions.all();
            partitions.iter().filter(|it| it.is_leader() && it.is_stalled()).for_each(|it| it.nudge_producers());
        }
    }

    fn proposals(&self, image: &MetadataImage) -> Vec<NewIsr> {
        let mut proposals = Vec::new();
        if self.directories.open().iter().all(|dir| can_store(dir.health(), "")) {
            return proposals;
        }
        for topic in image.topics.iter() {
            for (index, partition) in (0..).zip(topic.partitions.iter()) {
                if partition.leader != self.node_id || self.can_store(&topic.name, partition) {
                    continue;
                }
                let Some(declining) = self.declining_followers(topic.id, index) else { continue };
                proposals.extend(resignation(image, (topic.id, index), partition, &declining));
            }
        }
        proposals
    }

    /// Returns the followers that are known to decline records, or `None` if the next check can tell.
    fn declining_followers(&self, topic_id: Uuid, index: i32) -> Option<Vec<i32>> {
        let Some(partition) = self.partitions.get_by_id(topic_id, index) else { return Some(Vec::new()) };
        partition.declining_followers().or_else(|| partition.is_stalled().then(Vec::new))
    }

    /// Returns whether the local replica's directory takes records or, while it has none, whether any does.
    fn can_store(&self, topic: &str, partition: &PartitionImage) -> bool {
        let assigned = partition.directory(self.node_id).unwrap_or(Uuid::ZERO);
        let dirs = self.directories.open();
        match self.directories.with_id(assigned) {
            Some(dir_index) => can_store(dirs[dir_index].health(), topic),
            None => dirs.iter().any(|dir| can_store(dir.health(), topic)),
        }
    }
}

/// Proposes the ISR without the leader and the `declining` followers, if that could still commit records. Otherwise the
/// leader stays and serves reads.
pub(super) fn resignation(
    image: &MetadataImage,
    (topic_id, index): (Uuid, i32),
    partition: &PartitionImage,
    declining: &[i32],
) -> Option<NewIsr> {
    let others = partition.isr.iter().copied().filter(|id| *id != partition.leader && !declining.contains(id));
    let successors = others.filter(|id| image.brokers.may_lead(*id) && !partition.is_lost(*id));
    let isr: Vec<_> = successors.map(|id| (id, UNKNOWN_EPOCH)).collect();
    let policy = CommitPolicy::of(image, &image.topics.any_by_id(&topic_id)?.name);
    (isr.len() >= policy.needed_in_sync(partition).max(1)).then_some(NewIsr {
        topic_id,
        partition: index,
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr,
    })
}
