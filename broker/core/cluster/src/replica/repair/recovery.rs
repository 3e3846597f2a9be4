//! Takes over the partitions that have no leader, and whose local replica has a crash mark.
//!
//! This file reads, appends and proposes. [`next_step`] decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};
use goatq_metadata::decide::alter_partition::{AlterPartition, AlterPartitionError, NewIsr};
use goatq_metadata::durability::Marks;
use goatq_metadata::image::{MetadataImage, PartitionImage};
use goatq_partition::replication::log_end::OwnEnd;
use goatq_partition::replication::log_end::recovery::{RecoveryStep, Witness, next_step};
use goatq_partition::{Partition, verified_batches};
use goatq_protocol::wire::Records;
use goatq_protocol::{ErrorCode, PartitionId};
use goatq_rpc::read_replica::{ReadReplicaRequest, ReadReplicaResponse, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::health::{Health, Problem};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::telemetry::metrics::replication::ReplicationCounts;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use super::log_end::{MAX_LOGS, Silent, first_needed_offset, own_end, peer_end};
use super::{MIN_BACKOFF, SegmentRepairer};
use crate::lifecycle::Registration;

/// The partitions of one proposal.
const MAX_PROPOSED: usize = 256;
/// The longest wait between two rounds. A change of the metadata ends it sooner.
const MAX_BACKOFF: Duration = Duration::from_secs(2);
/// How long a round waits for a response, or for a sync of the local log.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// The same for a fenced broker, which is most likely down.
const FENCED_TIMEOUT: Duration = Duration::from_millis(250);

/// How a comparison has ended.
pub(super) enum Compared {
    /// The log has all committed records on disk.
    Complete,
    /// It needs some of these replicas. Without any, too many have lost records.
    Awaits(Vec<i32>),
    /// The local replica is not ready, or has changed meanwhile.
    Interrupted,
}

/// The task that compares marked replicas, and proposes them as leaders.
pub struct CrashRecovery {
    pub repairer: Arc<SegmentRepairer>,
    pub registration: Registration,
    pub health: Arc<Health>,
    pub counts: Arc<ReplicationCounts>,
}

/// The partitions for which this node has copied records.
pub(super) type Copied = Mutex<BTreeSet<PartitionId>>;

impl CrashRecovery {
    /// Runs until the controller stops.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut images = self.repairer.controller.watch();
            let mut backoff = ExponentialBackoff::new(MIN_BACKOFF, MAX_BACKOFF);
            let copied = Copied::default();
            loop {
                let image = images.borrow_and_update().clone();
                let due: Vec<_> = Marks::partitions(&image).filter(|key| self.due(&image, *key).is_some()).collect();
                drop(image);
                let silent = Silent::default();
                let mut waiting = Vec::new();
                for keys in due.chunks(MAX_PROPOSED) {
                    waiting.extend(self.recover(keys, &silent, &copied).await);
                }
                self.health.set_problems("crash recovery", Vec::from_iter(problem(&waiting)));
                sleep(MIN_BACKOFF).await;
                if due.is_empty() {
                    copied.lock().clear();
                }
                tokio::select! {
                    biased;
                    changed = images.changed() => if changed.is_err() { return } else { backoff.reset() },
                    () = sleep(backoff.next_delay()), if !due.is_empty() => {}
                }
            }
        })
    }

    /// Returns the partition's metadata if this node may take it over.
    fn due(&self, image: &MetadataImage, key: PartitionId) -> Option<PartitionImage> {
        let assigned = image.topics.any_by_id(&key.0)?.partition(key.1).filter(|it| !it.has_leader())?;
        Marks::of(image, key).may_recover(assigned, self.repairer.node_id).then(|| assigned.clone())
    }

    /// Returns the partitions that wait, each with the replicas that it waits for.
    async fn recover(&self, keys: &[PartitionId], silent: &Silent, copied: &Copied) -> Vec<(String, Vec<i32>)> {
        let repairer = &self.repairer;
        let broker_id = repairer.node_id;
        let broker_epoch = self.registration.epoch();
        let compare = |key: PartitionId| async move {
            let partition = repairer.partitions.any_by_id(key.0, key.1)?;
            let assigned = self.due(&repairer.controller.image(), key)?;
            let compared = repairer.compare_marked(&partition, &assigned, silent, copied).await;
            Some((partition, assigned, compared))
        };
        let results: Vec<_> = stream::iter(keys.to_vec()).map(compare).buffer_unordered(MAX_LOGS).collect().await;
        let mut partitions = Vec::new();
        let mut waiting = Vec::new();
        for (partition, assigned, compared) in results.into_iter().flatten() {
            match compared {
                Compared::Complete => partitions.push(NewIsr {
                    topic_id: partition.topic_id(),
                    partition: partition.index(),
                    leader_epoch: assigned.leader_epoch,
                    partition_epoch: assigned.partition_epoch,
                    isr: vec![(broker_id, broker_epoch)],
                }),
                Compared::Awaits(replicas) => waiting.push((format!("{partition:?}"), replicas)),
                Compared::Interrupted => {}
            }
        }
        if !partitions.is_empty() {
            self.propose(AlterPartition { broker_id, broker_epoch, partitions }, copied).await;
        }
        waiting
    }

    /// The next round tries again for each partition that still has no leader.
    async fn propose(&self, proposal: AlterPartition, copied: &Copied) {
        let results = match self.repairer.controller.submit(proposal).await {
            Ok(Ok(results)) => results,
            failed => return tracing::info!(?failed, "cannot take over partitions after a crash; retrying"),
        };
        let elected = results.iter().filter(|(.., result)| *result == Err(AlterPartitionError::NewLeaderElected));
        for (topic_id, index, _) in elected {
            let has_copied = copied.lock().remove(&(*topic_id, *index));
            self.counts.compared_recoveries.add(1);
            self.counts.copied_recoveries.add(u64::from(has_copied));
            if let Some(partition) = self.repairer.partitions.any_by_id(*topic_id, *index) {
                tracing::info!(?partition, has_copied, "compared the log with other replicas after a crash; leading");
            }
        }
    }
}

fn problem(waiting: &[(String, Vec<i32>)]) -> Option<Problem> {
    let (first, replicas) = waiting.iter().min()?;
    let remedy = match &replicas[..] {
        [] => format!("Too many replicas of {first} have lost records;"),
        _ => format!("{first} waits for brokers among {replicas:?}. Start them. If they are lost,"),
    };
    Some(Problem::degraded(format!(
        "{} partition(s) have no leader, because this broker has crashed with durability=fsync-majority and must compare \
         its logs with other replicas. {remedy} `goatq cluster unclean` shows what an election would lose",
        waiting.len()
    )))
}

impl SegmentRepairer {
    /// Completes the log of a marked replica from the others. The result holds for the partition epoch of `assigned`.
    pub(super) async fn compare_marked(
        &self,
        partition: &Arc<Partition>,
        assigned: &PartitionImage,
        silent: &Silent,
        copied: &Copied,
    ) -> Compared {
        let key = (partition.topic_id(), partition.index());
        let marks = Marks::of(&self.controller.image(), key);
        while partition.comparable_epoch(|| self.controller.image()) == Some(assigned.partition_epoch) {
            let own @ OwnEnd { end, last_epoch, .. } = own_end(partition);
            let others = assigned.replicas.iter().copied().filter(|peer| *peer != self.node_id);
            let reads: Vec<_> = others.map(|peer| self.read_witness(peer, key, end, silent)).collect();
            let copies: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
            let witnesses: Vec<_> = copies.iter().map(|it| witness(partition, assigned, it, end)).collect();
            let step = match partition.skips_comparison() {
                true => RecoveryStep::Lead,
                false => next_step(self.node_id, assigned, &marks, own, &witnesses),
            };
            let (start, source) = match step {
                RecoveryStep::Await(replicas) => return Compared::Awaits(replicas),
                RecoveryStep::Lead if has_synced(partition).await => return Compared::Complete,
                RecoveryStep::Lead => break,
                RecoveryStep::StartAt(start) => (start, None),
                RecoveryStep::CopyFrom(source) => (end, copies.into_iter().find(|(node, _)| *node == source)),
            };
            let records = Records::from_iter(source.map(|(_, copy)| copy.batches));
            let target = partition.clone();
            let now_ms = self.clock.wall_ms();
            let append = move || target.append_restored(end, last_epoch, start, verified_batches(records)?, now_ms);
            if let Err(error) = self.offload.run(append).await {
                log_limited!(partition.log_limiter, error, ?partition, %error, "cannot restore the end of the log");
            }
            if partition.log_end_offset() <= end {
                break;
            }
            copied.lock().insert(key);
            if !has_synced(partition).await {
                break;
            }
        }
        Compared::Interrupted
    }

    async fn read_witness(
        &self,
        peer: i32,
        (topic_id, partition): PartitionId,
        offset: i64,
        silent: &Silent,
    ) -> Option<(i32, ReadReplicaResponse)> {
        if silent.lock().contains(&peer) {
            return None;
        }
        let request = ReadReplicaRequest { topic_id, partition, offset };
        let mut images = self.controller.watch();
        let fenced = async {
            drop(images.wait_for(|image| image.brokers.get(peer).is_none_or(|broker| broker.fenced)).await);
            sleep(FENCED_TIMEOUT).await;
        };
        let response = tokio::select! {
            biased;
            response = self.client.send(peer, &request, VERSION) => response.ok(),
            _ = timeout(STEP_TIMEOUT, fenced) => None,
        };
        if response.is_none() {
            silent.lock().insert(peer);
        }
        Some((peer, response.filter(|response| response.error_code == ErrorCode::None.code())?))
    }
}

fn witness(
    partition: &Partition,
    assigned: &PartitionImage,
    (node, copy): &(i32, ReadReplicaResponse),
    offset: i64,
) -> Witness {
    let remote_end = partition.remote().map_or(0, |remote| remote.manifest.end_offset());
    Witness {
        log: peer_end(*node, copy, offset),
        start: first_needed_offset(copy, remote_end),
        is_refuted: copy.is_unconfirmed && partition.local_start_offset() < offset,
        partition_epoch: if partition.compares_without_fence() {
            assigned.partition_epoch
        } else {
            copy.partition_epoch
        },
    }
}

/// Waits for the local disk, but lets no disk that hangs hold back the partitions on others.
async fn has_synced(partition: &Partition) -> bool {
    let _ = timeout(STEP_TIMEOUT, partition.wait_all_durable()).await;
    partition.log().durable_end() >= partition.log_end_offset()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_problem_names_the_brokers_to_start() {
        assert_eq!(problem(&[]), None);
        let text = problem(&[("t-1".into(), vec![3]), ("t-0".into(), vec![2, 3])]).unwrap().text;
        assert!(text.starts_with("2 partition(s)") && text.contains("t-0 waits for brokers among [2, 3]"), "{text}");
        let text = problem(&[("t-0".into(), Vec::new())]).unwrap().text;
        assert!(text.contains("t-0 have lost records; `goatq cluster unclean`"), "{text}");
    }
}
