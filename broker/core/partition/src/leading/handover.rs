//! Keeps a change of leader from duplicating the records in flight.
//!
//! Every planned change starts with [`begin_handover`]: producers wait until the ISR has all records and the leadership
//! has moved. That also spares the replicas a truncation. If a follower does not catch up in time, the leader reports
//! what each one has, and the controller chooses the successor by that.
//!
//! A leader can still be deposed with records in flight: for a fault, or after a drain that took too long. It
//! then learns from its successor which records have survived, and acknowledges those.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};
use goatq_metadata::decide::successors::{HandoverCause, IncompleteDrain};
use goatq_metadata::planted::Planted;
use goatq_runtime::purgatory::Signal;
use tokio::time::{sleep, timeout};

use crate::partition::Partition;

/// How long producers wait for each step of a handover: the drain, and the controller's decision. Connections admit
/// only what completes well within this time, or else one request each.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a drain that the ISR has not completed checks whether the successor alone has all records.
const SUCCESSOR_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a deposed leader waits to learn which records its successor has.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);

/// A leadership that is to end.
#[derive(Debug)]
pub struct PlannedHandover {
    pub partition: Arc<Partition>,
    /// The leader that this replica will follow. With that, a slow third replica delays nobody.
    pub successor: Option<i32>,
    pub cause: HandoverCause,
}

/// Withholds the permits of a partition's producers until it is dropped.
struct Handover {
    partition: Arc<Partition>,
    leader_epoch: i32,
    successor: Option<i32>,
    cause: HandoverCause,
    /// The end of the records that were written when the drain began. Some writers go on.
    end: i64,
}

/// Holds back the producers of these partitions, and waits a limited time until their records so far are committed. The
/// caller then has the leaderships moved, and passes the reports on. Those that stay take records again by themselves.
/// Cancel-safe.
pub async fn begin_handover(partitions: Vec<Arc<Partition>>) -> Vec<IncompleteDrain> {
    let plan = |partition| PlannedHandover { partition, successor: None, cause: HandoverCause::Departure };
    begin_handover_to(partitions.into_iter().map(plan).collect(), HANDOVER_TIMEOUT).await
}

/// Like [`begin_handover`], for a change that the controller has planned and delays for `limit`.
pub async fn begin_handover_to(planned: Vec<PlannedHandover>, limit: Duration) -> Vec<IncompleteDrain> {
    let mut handovers: Vec<_> = planned.into_iter().filter_map(Handover::begin).collect();
    if handovers.is_empty() {
        return Vec::new();
    }
    let drain = async move {
        let partitions: Vec<_> = handovers.iter().map(|handover| handover.partition.clone()).collect();
        let queues = join_all(partitions.iter().map(|partition| partition.drain_queues()));
        let _ = timeout(limit, join(queues, join_all(handovers.iter_mut().map(Handover::drain)))).await;
        let mut reports = Vec::new();
        handovers.retain(|handover| {
            let Some(report) = handover.report() else { return true };
            let goes_on = !report.keeps_leader;
            reports.push(report);
            goes_on
        });
        tokio::spawn(timeout(HANDOVER_TIMEOUT, join_all(handovers.into_iter().map(Handover::finish))));
        reports
    };
    // It fails only if the node stops.
    let reports = tokio::spawn(drain).await.unwrap_or_default();
    if !reports.is_empty() {
        tracing::info!(partitions = reports.len(), "followers did not catch up before the leadership transfer");
    }
    reports
}

impl Handover {
    fn begin(PlannedHandover { partition, successor, cause }: PlannedHandover) -> Option<Self> {
        let leader_epoch = partition.leader_epoch();
        if !partition.leads_in(leader_epoch) || partition.is_stalled() {
            return None;
        }
        let mut permits = partition.permits.lock();
        permits.handover = Some(leader_epoch);
        permits.handovers += 1;
        drop(permits);
        let end = partition.log_end_offset();
        Some(Self { partition, leader_epoch, successor, cause, end })
    }

    async fn drain(&mut self) {
        self.partition.until_permits_return().await;
        self.end = self.partition.log_end_offset();
        tokio::select! {
            biased;
            () = self.until_committed() => {}
            () = self.until_successor_has_all(), if self.successor.is_some() => {}
        }
    }

    async fn until_committed(&self) {
        let last = LastAppend { offset: self.end - 1, leader_epoch: self.leader_epoch };
        if self.partition.wait_committed(last.offset, last.leader_epoch).await.is_ok() {
            *self.partition.drained.lock() = Some(last);
        }
    }

    async fn until_successor_has_all(&self) {
        loop {
            sleep(SUCCESSOR_CHECK_INTERVAL).await;
            if self.partition.readable_followers(self.end).iter().any(|it| Some(it.node) == self.successor) {
                return;
            }
        }
    }

    /// Returns `None` if the successor has all records, whichever follower that will be.
    fn report(&self) -> Option<IncompleteDrain> {
        let leader = self.partition.leader.lock();
        let leader = leader.as_ref().filter(|leader| leader.epoch() == self.leader_epoch)?;
        let successor_end = self.successor.map_or(leader.high_watermark(), |node| leader.received_by(node));
        if successor_end >= self.end || self.partition.context.planted.is_some_and(Planted::hides_lagging_followers) {
            return None;
        }
        // An earlier leader may have acknowledged whatever it wrote.
        let acknowledged = self.partition.acknowledged_end.load(Ordering::Relaxed).max(leader.epoch_start());
        let acknowledged = acknowledged.min(self.end);
        let has_complete_follower = leader.followers_with(acknowledged).next().is_some();
        Some(IncompleteDrain {
            topic_id: self.partition.topic_id(),
            partition: self.partition.index(),
            leader_epoch: self.leader_epoch,
            ends: leader.follower_ids().map(|node| (node, leader.received_by(node).min(self.end))).collect(),
            keeps_leader: successor_end < acknowledged && self.cause.keeps_leader(has_complete_follower),
        })
    }

    async fn finish(self) {
        self.until_committed().await;
        self.partition.until_handed_over(self.leader_epoch).await;
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        let mut permits = self.partition.permits.lock();
        permits.handovers -= 1;
        if permits.handovers == 0 {
            permits.handover = None;
        }
        drop(permits);
        self.partition.permits_changed.notify_waiters();
    }
}

/// The last record of a leader that is handing over. It should be committed before the new leader takes over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LastAppend {
    /// Offset of the last record.
    pub(crate) offset: i64,
    /// The epoch that is about to end.
    pub(crate) leader_epoch: i32,
}

impl Partition {
    /// Returns whether a later leader commits the record that this node appended at `offset` in `leader_epoch`. Returns
    /// false if the record is truncated, or if this replica cannot find out in time. A leader that succeeds itself has
    /// no such limit. Cancel-safe.
    pub async fn is_committed_by_successor(&self, offset: i64, leader_epoch: i32, now: Duration) -> bool {
        // A request may look only after the handover, when a reassignment has already removed this replica.
        if self.drained.lock().is_some_and(|last| last.leader_epoch == leader_epoch && offset <= last.offset) {
            return true;
        }
        let remaining = (*self.deposed_at.lock() + SUCCESSOR_TIMEOUT).saturating_sub(now);
        let signal = Signal::default();
        let outcome = async {
            while self.leader().0 >= 0 && !self.high_watermark.is_closed() && self.can_store() {
                let log = self.log();
                let watcher = self.high_watermark.wait_for(offset.saturating_add(1), &signal, &self.context.commits);
                // The high watermark comes first, because only a record below it can no longer be replaced.
                let is_committed = self.high_watermark() > offset;
                let is_kept = offset < log.log_end_offset() && log.epoch_at(offset) == Some(leader_epoch);
                if is_committed || !is_kept || watcher.is_none() {
                    return is_committed && is_kept;
                }
                signal.woken().await;
            }
            false
        };
        if self.is_leader() {
            return outcome.await;
        }
        timeout(remaining, outcome).await.unwrap_or(false)
    }

    /// Waits until the leader epoch ends for any reason. Cancel-safe.
    pub(crate) async fn until_handed_over(&self, leader_epoch: i32) {
        // This offset is never reached, so only the end of the epoch completes the wait.
        let _ = self.wait_committed(i64::MAX, leader_epoch).await;
    }
}
