//! Keeps a change of leader from duplicating the records in flight.
//!
//! - A leader that is about to stop, or to lose its replica, first *drains*: producers wait until the ISR has all
//!   records and the leadership has moved. That also spares the replicas a truncation.
//! - A leader that becomes a follower learns from its successor which records have survived, and acknowledges those.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_runtime::purgatory::Signal;

use crate::partition::{NONE, Partition};

/// How long producers wait for each step of a handover: the drain, and the controller's decision. Connections admit
/// only what completes well within this time, or else one request each.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a deposed leader waits to learn which records its successor has.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_BACKOFF: Duration = Duration::from_millis(5);

/// Makes the producers of some partitions wait, until their leadership moves or this is dropped.
#[must_use = "producers go on when this is dropped"]
pub struct Drain(Vec<Arc<Partition>>);

/// Drains the partitions that another replica can lead: waits until their records so far are committed.
pub async fn drain(mut partitions: Vec<Arc<Partition>>) -> Drain {
    partitions.retain(|partition| !partition.is_stalled() && partition.in_sync_replicas() > 1);
    for partition in &partitions {
        partition.drains.fetch_add(1, Ordering::AcqRel);
    }
    let drain = Drain(partitions);
    let committed = async {
        let ends = Vec::from_iter(drain.0.iter().map(|partition| partition.log_end_offset()));
        for (partition, end) in drain.0.iter().zip(ends) {
            // An error means leadership has already moved.
            let _ = partition.wait_committed(end - 1, partition.leader_epoch()).await;
        }
    };
    if tokio::time::timeout(HANDOVER_TIMEOUT, committed).await.is_err() {
        tracing::info!(
            "followers did not catch up before the leadership transfer; uncommitted records may be truncated"
        );
    }
    drain
}

impl Drain {
    /// Waits a limited time for the leaderships to move. Those that stay take records again.
    pub async fn finish(self) {
        let moved = async {
            for partition in &self.0 {
                partition.wait_for_handover().await;
            }
        };
        let _ = tokio::time::timeout(HANDOVER_TIMEOUT, moved).await;
    }
}

impl Drop for Drain {
    fn drop(&mut self) {
        for partition in &self.0 {
            partition.drains.fetch_sub(1, Ordering::AcqRel);
            partition.high_watermark.nudge();
        }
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
    /// Rejects client appends until the epoch ends or [`Self::cancel_handover`] is called. Returns `None` and keeps
    /// accepting appends if no replica can take over.
    pub fn hand_over(&self) -> Option<LastAppend> {
        let leader = self.leader.lock();
        let state = leader.as_ref().filter(|leader| leader.in_sync() > 1)?;
        self.handing_over.store(state.epoch(), Ordering::Release);
        Some(LastAppend { offset: self.log().log_end_offset().saturating_sub(1), leader_epoch: state.epoch() })
    }

    /// Resumes client appends because no other replica took over.
    pub fn cancel_handover(&self) {
        self.handing_over.store(NONE, Ordering::Release);
    }

    /// Returns whether a handover is in progress in this epoch. Checked under the leader lock, so no client append
    /// follows the start of a handover.
    #[doc(hidden)]
    pub fn is_handing_over(&self, leader_epoch: i32) -> bool {
        self.handing_over.load(Ordering::Acquire) == leader_epoch
    }

    /// Returns whether producers should [wait](Self::wait_for_handover) before they append.
    #[doc(hidden)]
    pub fn is_draining(&self) -> bool {
        self.drains.load(Ordering::Acquire) > 0 && self.is_leader()
    }

    /// Waits until the leadership has moved, or the drain has ended. Cancel-safe.
    #[doc(hidden)]
    pub async fn wait_for_handover(&self) {
        let signal = Signal::default();
        while let Some(_watcher) = self.high_watermark.wait_for(i64::MAX, &signal, &self.context.commits)
            && self.is_draining()
        {
            signal.woken().await;
        }
    }

    /// Returns whether a later leader commits the record that this node appended at `offset` in `leader_epoch`. Returns
    /// false if the record is truncated, or if this replica cannot find out in time. A leader that succeeds itself has
    /// no such limit. Cancel-safe.
    #[doc(hidden)]
    pub async fn is_committed_by_successor(&self, offset: i64, leader_epoch: i32, now: Duration) -> bool {
        let remaining = (*self.deposed_at.lock() + SUCCESSOR_TIMEOUT).saturating_sub(now);
        let signal = Signal::default();
        let outcome = async {
            while self.leader().0 >= 0 && !self.high_watermark.is_closed() && self.can_store() {
                let log = self.log();
                if log.is_locked_for(Duration::ZERO) {
                    // A truncation holds the lock while it syncs.
                    tokio::time::sleep(LOCK_BACKOFF).await;
                    continue;
                }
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
        tokio::time::timeout(remaining, outcome).await.unwrap_or(false)
    }

    /// Waits until the leader epoch ends for any reason. Cancel-safe.
    pub async fn until_handed_over(&self, leader_epoch: i32) {
        // This offset is never reached, so only the end of the epoch completes the wait.
        let _ = self.wait_committed(i64::MAX, leader_epoch).await;
    }
}
