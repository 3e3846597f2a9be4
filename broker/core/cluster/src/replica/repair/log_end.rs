//! Restores the end of a log from the other replicas, where no leader may be there to supply it.
//!
//! This file reads and appends. [`Restore`] decides.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};
use goatq_metadata::decide::alter_partition::{AlterPartition, NewIsr};
use goatq_metadata::durability::Marks;
use goatq_metadata::image::PartitionImage;
use goatq_partition::replication::log_end::{OwnEnd, PeerEnd, Restore, RestoreStep, Stage};
use goatq_partition::{Partition, verified_batches};
use goatq_protocol::ErrorCode;
use goatq_protocol::record::split;
use goatq_protocol::wire::Records;
use goatq_rpc::read_replica::{ReadReplicaRequest, ReadReplicaResponse, VERSION};
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::telemetry::log_limiter::log_limited;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::recovery::{Compared, Copied};
use super::{MAX_BACKOFF, MIN_BACKOFF, SegmentRepairer};

/// The logs that a node compares at a time. Each holds about 1 MiB per replica.
pub(super) const MAX_LOGS: usize = 8;
/// The longest that the comparison delays a start without making progress.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// The brokers that have not responded. One round asks them only once.
pub(super) type Silent = Mutex<BTreeSet<i32>>;

/// Tells whether the copy of one log advances. Records that the others get meanwhile do not count, so that a busy
/// leader cannot delay a start forever.
#[derive(Default)]
struct Advance {
    goal: Option<i64>,
    reached: Option<i64>,
}

impl Advance {
    /// Takes the end of this log and of the longest other. Returns whether that is progress.
    fn on_compared(&mut self, end: i64, longest: Option<i64>) -> bool {
        self.goal = self.goal.or(longest);
        let before = self.reached;
        self.reached = before.max(Some(end));
        before < self.reached && before < self.goal
    }
}

impl SegmentRepairer {
    /// Checks the last batches, and completes the logs of eligible replicas. The broker must still be fenced.
    pub fn restore_uncertain_ends(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let silent = &Silent::default();
            let progress = &Notify::new();
            let round = stream::iter(self.partitions.all()).for_each_concurrent(MAX_LOGS, |partition| async move {
                let Some(assigned) = self.assignment_of(&partition) else { return };
                if let Some(from) = partition.log().unconfirmed_from() {
                    let end = partition.end_from(from);
                    let copies = self.read_others(&partition, &assigned, from, silent).await;
                    if let Err(error) = self.confirm_last_batch(&partition, end, copies).await {
                        let error = error.to_string();
                        tracing::warn!(?partition, error, "cannot compare the last batch with other replicas");
                    }
                }
                // A marked replica copies only once it has a quorum.
                if !self.is_marked(&partition) {
                    self.copy_end(&partition, &assigned, Stage::Starting, silent, progress).await;
                }
            });
            let stalled = async { while timeout(START_TIMEOUT, progress.notified()).await.is_ok() {} };
            tokio::select! {
                biased;
                () = round => {}
                () = stalled => {
                    tracing::warn!("timed out comparing the ends of the logs with other replicas; starting anyway");
                }
            }
        })
    }

    /// Runs until no partition is offline for lack of records that this node may get back.
    pub fn restore_lost_ends(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut waiting = self.partitions.all();
            waiting.retain(|partition| partition.opened_end().lost_until.is_some());
            let mut backoff = ExponentialBackoff::new(MIN_BACKOFF, MAX_BACKOFF);
            while !waiting.is_empty() {
                let silent = Silent::default();
                for partition in std::mem::take(&mut waiting) {
                    if self.try_to_return(&partition, &silent).await {
                        waiting.push(partition);
                    }
                }
                sleep(backoff.next_delay()).await;
            }
        })
    }

    /// Copies the lost records, and proposes an ISR of this replica if it has them all. Returns whether to try again.
    async fn try_to_return(&self, partition: &Arc<Partition>, silent: &Silent) -> bool {
        let Some(assigned) = self.assignment_of(partition) else { return false };
        if assigned.last_known_elr == [self.node_id] && self.is_marked(partition) {
            let compared = self.compare_marked(partition, &assigned, silent, &Copied::default()).await;
            if !matches!(compared, Compared::Complete) {
                log_limited!(
                    partition.log_limiter,
                    warn,
                    ?partition,
                    "the log has lost its end; waiting for intact replicas"
                );
                return true;
            }
        }
        match self.copy_end(partition, &assigned, Stage::Running, silent, &Notify::new()).await {
            RestoreStep::Done => return false,
            RestoreStep::StayOffline => {
                tracing::error!(
                    ?partition,
                    end = partition.log_end_offset(),
                    lost_until = partition.opened_end().lost_until,
                    "no replica has the lost end of this log; the partition stays offline until `goatq cluster unclean --elect`"
                );
                return false;
            }
            RestoreStep::Lead => self.propose_return(partition, &assigned).await,
            RestoreStep::Copy | RestoreStep::Wait => {}
        }
        true
    }

    async fn propose_return(&self, partition: &Partition, assigned: &PartitionImage) {
        let broker_epoch = self.controller.image().brokers.get(self.node_id).map(|broker| broker.epoch);
        if let Some(broker_epoch) = broker_epoch {
            let partitions = vec![NewIsr {
                topic_id: partition.topic_id(),
                partition: partition.index(),
                leader_epoch: assigned.leader_epoch,
                partition_epoch: assigned.partition_epoch,
                isr: vec![(self.node_id, broker_epoch)],
            }];
            // The next image shows whether the proposal took effect.
            let _ = self.controller.submit(AlterPartition { broker_id: self.node_id, broker_epoch, partitions }).await;
        }
    }

    fn is_marked(&self, partition: &Partition) -> bool {
        Marks::of(&self.controller.image(), (partition.topic_id(), partition.index())).is_crashed(self.node_id)
    }

    fn assignment_of(&self, partition: &Partition) -> Option<PartitionImage> {
        self.assignment((partition.topic_id(), partition.index())).filter(|assigned| assigned.replicas.len() > 1)
    }

    /// Appends what other replicas have beyond this log. Returns the step that follows.
    async fn copy_end(
        &self,
        partition: &Arc<Partition>,
        assigned: &PartitionImage,
        stage: Stage,
        silent: &Silent,
        progress: &Notify,
    ) -> RestoreStep {
        let mut restore = Restore::new(self.node_id, stage, partition.opened_end());
        let mut copied = None;
        let mut advance = Advance::default();
        let without_peers = |restore: &mut Restore| restore.next_step(assigned, own_end(partition), &[]).0;
        let step = loop {
            if !restore.is_needed(assigned) || partition.is_leader() || partition.is_failed() || partition.is_stalled()
            {
                break without_peers(&mut restore);
            }
            let own @ OwnEnd { end, last_epoch, .. } = own_end(partition);
            let mut copies = self.read_others(partition, assigned, end, silent).await;
            if advance.on_compared(end, copies.iter().map(|(_, copy)| copy.log_end_offset).max()) {
                progress.notify_one();
            }
            // An empty log begins where the others do.
            let longer = copies.iter().filter(|(_, copy)| last_epoch.is_none() && copy.log_end_offset > end);
            let remote_end = partition.remote().map_or(0, |remote| remote.manifest.end_offset());
            let start = longer.map(|(_, copy)| first_needed_offset(copy, remote_end)).min().unwrap_or(0).max(end);
            if start > end {
                copies = self.read_others(partition, assigned, start, silent).await;
            }
            let peers: Vec<_> = copies.iter().map(|(node, copy)| peer_end(*node, copy, start)).collect();
            let (step, source) = restore.next_step(assigned, own, &peers);
            let Some((_, best)) = copies.into_iter().find(|(node, _)| Some(*node) == source) else {
                // The step counts on records that the fetcher may just have brought back.
                partition.wait_durable_below(end).await;
                break step;
            };
            let target = partition.clone();
            let now_ms = self.clock.wall_ms();
            let append = move || {
                target.append_restored(
                    end,
                    last_epoch,
                    start,
                    verified_batches(Records::from_iter([best.batches]))?,
                    now_ms,
                )
            };
            match self.offload.run(append).await {
                Ok(true) => copied = copied.or(Some(end)),
                Ok(false) => sleep(MIN_BACKOFF).await,
                Err(error) => {
                    log_limited!(partition.log_limiter, error, ?partition, %error, "cannot restore the end of the log");
                    break without_peers(&mut restore);
                }
            }
            partition.wait_all_durable().await;
        };
        if let Some(from) = copied {
            tracing::info!(
                ?partition,
                from,
                end = partition.log_end_offset(),
                "copied the end of the log from other replicas"
            );
        }
        step
    }

    async fn read_others(
        &self,
        partition: &Partition,
        assigned: &PartitionImage,
        offset: i64,
        silent: &Silent,
    ) -> Vec<(i32, ReadReplicaResponse)> {
        let request = &ReadReplicaRequest { topic_id: partition.topic_id(), partition: partition.index(), offset };
        let mut peers = assigned.replicas.clone();
        peers.retain(|peer| *peer != self.node_id && !silent.lock().contains(peer));
        let reads = peers.into_iter().map(|peer| async move {
            let Ok(response) = self.client.send(peer, request, VERSION).await else {
                silent.lock().insert(peer);
                return None;
            };
            (response.error_code == ErrorCode::None.code()).then_some((peer, response))
        });
        join_all(reads).await.into_iter().flatten().collect()
    }
}

pub(super) fn own_end(partition: &Partition) -> OwnEnd {
    let log = partition.log();
    OwnEnd {
        end: log.log_end_offset(),
        durable_end: log.durable_end(),
        last_epoch: log.latest_epoch(),
        former_epoch: log.epoch_before_recovery(),
    }
}

pub(super) fn peer_end(node: i32, copy: &ReadReplicaResponse, offset: i64) -> PeerEnd {
    PeerEnd {
        node,
        end: copy.log_end_offset,
        last_epoch: copy.last_epoch,
        previous_epoch: copy.previous_epoch,
        has_records: !copy.batches.is_empty(),
        has_gap: copy.is_unconfirmed || has_unexplained_gap(copy, offset),
    }
}

/// Returns where an empty log starts to copy. It can do without what the replica lacks if the object store has that.
pub(super) fn first_needed_offset(copy: &ReadReplicaResponse, remote_end: i64) -> i64 {
    if copy.missing_until <= remote_end { copy.missing_until.max(copy.log_start_offset) } else { copy.log_start_offset }
}

fn has_unexplained_gap(copy: &ReadReplicaResponse, mut next: i64) -> bool {
    let cleaned_until = copy.first_dirty_offset.max(copy.log_start_offset);
    split(&copy.batches).map_while(Result::ok).any(|batch| {
        let expected = std::mem::replace(&mut next, batch.header().next_offset());
        batch.header().base_offset > expected.max(cleaned_until)
    })
}

#[cfg(test)]
mod tests {
    use super::super::headers::tests::batch;
    use super::*;

    #[test]
    fn a_copy_advances_until_it_has_what_the_others_had_at_first() {
        let mut advance = Advance::default();
        let steps = [(0, 20), (10, 25), (10, 30), (22, 35), (30, 40)];
        assert_eq!(steps.map(|(end, other)| advance.on_compared(end, Some(other))), [true, true, false, true, false]);
        assert!(!Advance::default().on_compared(0, None));
    }

    #[test]
    fn an_empty_log_skips_only_what_is_deleted_or_in_the_object_store() {
        let copy = |missing_until| ReadReplicaResponse { log_start_offset: 2, missing_until, ..Default::default() };
        assert_eq!([1, 6, 9, i64::MAX].map(|until| first_needed_offset(&copy(until), 8)), [2, 6, 2, 2]);
    }

    #[test]
    fn only_compaction_explains_a_gap() {
        let has_gap = |offset, first_dirty_offset| {
            let batches = batch(offset, 1, 0).to_bytes();
            peer_end(1, &ReadReplicaResponse { batches, first_dirty_offset, ..Default::default() }, 5).has_gap
        };
        assert_eq!([has_gap(5, 0), has_gap(7, 0), has_gap(7, 8)], [false, true, false]);
    }
}
