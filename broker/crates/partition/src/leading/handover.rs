//! Keeps a change of leader from duplicating the records in flight.
//!
//! Every planned change starts with [`begin_handover`]: producers wait until the ISR has all records and the leadership
//! has moved. That also spares the replicas a truncation.
//!
//! A leader can still be deposed with records in flight: for a fault, after a drain that took too long, or below format
//! level 5. It then learns from its successor which records have survived, and acknowledges those.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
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

/// Withholds the permits of a partition's producers until it is dropped.
struct Handover {
    partition: Arc<Partition>,
    leader_epoch: i32,
    successor: Option<i32>,
}

/// Holds back the producers of these partitions, and waits a limited time until their records so far are committed. The
/// caller then has the leaderships moved. Those that stay take records again by themselves. Cancel-safe.
pub async fn begin_handover(partitions: Vec<Arc<Partition>>) {
    begin_handover_to(partitions.into_iter().map(|partition| (partition, None)).collect()).await;
}

/// Like [`begin_handover`], with each successor that this replica will follow. A slow third replica then delays nobody.
pub async fn begin_handover_to(partitions: Vec<(Arc<Partition>, Option<i32>)>) {
    let handovers: Vec<_> = partitions.into_iter().filter_map(Handover::begin).collect();
    if handovers.is_empty() {
        return;
    }
    let drain = async move {
        if timeout(HANDOVER_TIMEOUT, join_all(handovers.iter().map(Handover::drain))).await.is_err() {
            tracing::info!(
                "followers did not catch up before the leadership transfer; uncommitted records may be truncated"
            );
        }
        tokio::spawn(timeout(HANDOVER_TIMEOUT, join_all(handovers.into_iter().map(Handover::finish))));
    };
    // It fails only if the node stops.
    let _ = tokio::spawn(drain).await;
}

impl Handover {
    fn begin((partition, successor): (Arc<Partition>, Option<i32>)) -> Option<Self> {
        let leader_epoch = partition.leader_epoch();
        if !partition.leads_in(leader_epoch) || partition.is_stalled() {
            return None;
        }
        partition.permits.lock().handover = Some(leader_epoch);
        Some(Self { partition, leader_epoch, successor })
    }

    async fn drain(&self) {
        self.partition.until_permits_return().await;
        let last = LastAppend { offset: self.partition.log_end_offset() - 1, leader_epoch: self.leader_epoch };
        tokio::select! {
            biased;
            committed = self.partition.wait_committed(last.offset, last.leader_epoch) => {
                if committed.is_ok() {
                    *self.partition.drained.lock() = Some(last);
                }
            }
            () = self.until_successor_has(last.offset), if self.successor.is_some() => {}
        }
    }

    async fn until_successor_has(&self, offset: i64) {
        loop {
            sleep(SUCCESSOR_CHECK_INTERVAL).await;
            if self.partition.readable_followers(offset + 1).iter().any(|it| Some(it.node) == self.successor) {
                return;
            }
        }
    }

    async fn finish(self) {
        self.partition.until_handed_over(self.leader_epoch).await;
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.partition.permits.lock().handover.take_if(|epoch| *epoch == self.leader_epoch);
        self.partition.permits_changed.notify_waiters();
    }
}

/// The last record of a leader that is handing over. It should be committed before the new leader takes over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastAppend {
    /// Offset of the last record.
    pub offset: i64,
    /// The epoch that is about to end.
    pub leader_epoch: i32,
}

impl Partition {
    /// Returns whether a later leader commits the record that this node appended at `offset` in `leader_epoch`. Returns
    /// false if the record is truncated, or if this replica cannot find out in time. A leader that succeeds itself has
    /// no such limit. Cancel-safe.
    #[doc(hidden)]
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
    pub async fn until_handed_over(&self, leader_epoch: i32) {
        // This offset is never reached, so only the end of the epoch completes the wait.
        let _ = self.wait_committed(i64::MAX, leader_epoch).await;
    }
}
