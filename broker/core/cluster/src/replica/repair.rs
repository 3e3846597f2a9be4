//! Repairs damaged replicas from the other copies of their records.
//!
//! A log reports the damage that any of its readers meets. The partition then gets a task, which makes an
//! [`attempt`] after each backoff until the log is sound. The replica keeps replicating and serving its intact
//! records meanwhile. A leader whose repair takes long hands over, so that clients read a good copy.

mod attempt;
mod headers;
mod log_end;
pub mod recovery;
mod sources;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use goatq_controller::Controller;
use goatq_metadata::decide::alter_partition::AlterPartition;
use goatq_metadata::image::PartitionImage;
use goatq_partition::{Corruption, Partition, PartitionRegistry, RepairStatus};
use goatq_protocol::{ErrorCode, PartitionId};
use goatq_rpc::read_replica::{ReadReplicaRequest, ReadReplicaResponse, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
use goatq_runtime::threads::offload::Offload;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::resign::resignation;
use crate::inter_broker::InterBrokerClient;

/// The attempts that a node makes at a time. Each holds a few MiB, and disk space for one segment.
const MAX_ATTEMPTS: usize = 4;
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// A shorter repair disturbs clients less than a new leader does.
const HANDOVER_DELAY: Duration = Duration::from_secs(1);
/// Keeps damaged replicas from passing the leadership back and forth.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(10);

/// The background task that repairs damaged logs.
pub struct SegmentRepairer {
    pub node_id: i32,
    pub controller: Controller,
    pub partitions: Arc<PartitionRegistry>,
    pub client: InterBrokerClient,
    pub clock: Arc<dyn Clock>,
    pub offload: Offload,
    pub counts: Arc<ReplicationCounts>,
}

impl SegmentRepairer {
    /// Runs until cancelled. Each partition has at most one pending report, which bounds the queue.
    pub async fn run(self: Arc<Self>, mut reported: UnboundedReceiver<Corruption>, cancel: CancellationToken) {
        let turns = Semaphore::new(MAX_ATTEMPTS);
        let mut keys = BTreeSet::new();
        let mut tasks = FuturesUnordered::new();
        loop {
            tokio::select! {
                biased;
                () = cancel.cancelled() => return,
                Some(key) = tasks.next() => drop(keys.remove(&key)),
                Some(Corruption { topic_id, index, .. }) = reported.recv() => {
                    if keys.insert((topic_id, index)) {
                        tasks.push(self.attend((topic_id, index), &turns));
                    }
                }
            }
        }
    }

    async fn attend(&self, key: PartitionId, turns: &Semaphore) -> PartitionId {
        let would_handover_help = AtomicBool::new(true);
        let handovers = async {
            loop {
                sleep(HANDOVER_DELAY).await;
                if would_handover_help.load(Ordering::Relaxed) && self.hand_over(key).await.is_some() {
                    sleep(HANDOVER_INTERVAL).await;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.repair(key, turns, &would_handover_help) => key,
            () = handovers => key,
        }
    }

    async fn repair(&self, key: PartitionId, turns: &Semaphore, would_handover_help: &AtomicBool) {
        let mut backoff = ExponentialBackoff::new(MIN_BACKOFF, MAX_BACKOFF);
        loop {
            let assigned = self.assignment(key);
            let partition = self.partitions.any_by_id(key.0, key.1);
            partition.iter().for_each(|partition| partition.finish_repair());
            let Some(assigned) = assigned else { return };
            // Recovery reports damage before the partition is registered.
            let Some(partition) = partition.filter(|partition| !partition.is_stalled()) else {
                sleep(backoff.next_delay()).await;
                continue;
            };
            if !partition.needs_repair() {
                return partition.on_repair_attempt(RepairStatus::default());
            }
            let turn = turns.acquire().await;
            let outcome = Box::pin(attempt::run(self, &partition, assigned)).await;
            drop(turn);
            would_handover_help.store(!outcome.lacks_committed_records, Ordering::Relaxed);
            partition.on_repair_attempt(outcome.status);
            partition.finish_repair();
            if !partition.needs_repair() {
                return;
            }
            if outcome.has_progressed {
                backoff.reset();
            }
            let delay = backoff.next_delay();
            sleep(delay / 4).await;
            let _ = timeout(delay * 3 / 4, partition.repair_requested()).await;
        }
    }

    async fn read_replica(&self, peer: i32, partition: &Partition, offset: i64) -> Result<ReadReplicaResponse, String> {
        let request = ReadReplicaRequest { topic_id: partition.topic_id(), partition: partition.index(), offset };
        let response = self.client.send(peer, &request, VERSION).await.map_err(|error| error.to_string())?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::None) => Ok(response),
            error => Err(error.map_or("an unknown error", |code| code.name()).into()),
        }
    }

    /// Returns the partition's metadata while this node has a replica.
    fn assignment(&self, (topic_id, index): PartitionId) -> Option<PartitionImage> {
        let image = self.controller.image();
        image.topics.any_by_id(&topic_id)?.partition(index).filter(|it| it.replicas.contains(&self.node_id)).cloned()
    }

    /// Proposes an ISR without this node, if it leads and others can take over. It rejoins with its next fetch.
    async fn hand_over(&self, key: PartitionId) -> Option<()> {
        let assigned = self.assignment(key).filter(|assigned| assigned.leader == self.node_id)?;
        let image = self.controller.image();
        let partition = self.partitions.any_by_id(key.0, key.1)?;
        let declining = partition.declining_followers()?;
        let partitions = vec![resignation(&image, key, &assigned, &declining)?];
        tracing::warn!(?partition, "the replica is damaged; handing its leadership to an in-sync replica");
        let broker_id = self.node_id;
        let broker_epoch = image.brokers.get(self.node_id)?.epoch;
        let submitted = self.controller.submit(AlterPartition { broker_id, broker_epoch, partitions });
        let _ = timeout(HANDOVER_INTERVAL, submitted).await;
        Some(())
    }
}
