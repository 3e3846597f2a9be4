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
pub const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a deposed leader waits to learn which records its successor has.
const SUCCESSOR_TIMEOUT: Duration = Duration::from_secs(10);
const LOCK_BACKOFF: Duration = Duration::from_millis(5);

/// Starts the handover of the partitions that another replica can lead, and waits until their records are committed.
pub async fn drain(partitions: &[Arc<Partition>]) {
    let handovers = Vec::from_iter(partitions.iter().filter_map(|partition| Some((partition, partition.hand_over()?))));
    let committed = async {
        for (partition, LastAppend { offset, leader_epoch }) in handovers {
            // An error means leadership has already moved, so there is nothing to hand over.
            let _ = partition.wait_committed(offset, leader_epoch).await;
        }
    };
    if tokio::time::timeout(HANDOVER_TIMEOUT, committed).await.is_err() {
        tracing::info!(
            "followers did not catch up before the leadership transfer; uncommitted records may be truncated"
        );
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
        self.high_watermark.nudge();
    }

    /// Returns whether a handover is in progress in this epoch. Checked under the leader lock, so no client append
    /// follows the start of a handover.
    #[doc(hidden)]
    pub fn is_handing_over(&self, leader_epoch: i32) -> bool {
        self.handing_over.load(Ordering::Acquire) == leader_epoch
    }

    /// Waits while this leader hands over: until the epoch ends, or the handover is cancelled. Cancel-safe.
    #[doc(hidden)]
    pub async fn wait_for_handover(&self) {
        let epoch = self.leader_epoch();
        let signal = Signal::default();
        while let Some(_watcher) = self.high_watermark.wait_for(i64::MAX, &signal, &self.context.commits)
            && self.leads_in(epoch)
            && self.is_handing_over(epoch)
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
