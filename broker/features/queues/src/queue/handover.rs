//! Gives back the records that no worker has received, before the leadership moves or the node stops.
//!
//! A lock is stored before its response is sent, and the next leader takes every stored lock for a delivery. The queue
//! therefore stops granting, recalls the locks whose responses are not complete, and writes its ledger once more.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use goatq_partition::queue::HandoverListener;
use goatq_runtime::telemetry::log_limiter::log_limited;
use tokio::time::timeout;

use super::Queue;
use crate::{Loaded, Shares};

/// How long a drain waits for the share coordinator. It is less than the second for which the controller waits.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(750);

impl Queue {
    /// Returns whether the queue must grant no lock. Call it under the scheduler's lock, so that a drain misses none.
    pub(super) fn withholds_locks(&self) -> bool {
        let withholds = self.is_draining();
        if withholds {
            self.has_withheld.store(true, Ordering::Release);
        }
        withholds
    }

    /// Wakes the waiting fetches if a handover has ended without a new leader.
    pub(super) fn resume_after_handover(&self) {
        if self.has_withheld.load(Ordering::Acquire) && !self.is_draining() {
            self.has_withheld.store(false, Ordering::Release);
            self.wake_fetches();
        }
    }

    fn is_draining(&self) -> bool {
        self.shares.is_stopping.load(Ordering::Acquire) || !self.partition.may_grant_locks(self.leader_epoch)
    }
}

impl HandoverListener for Queue {
    fn drain(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let jobs = self.call(|scheduler, now| scheduler.recall_all(now));
            if jobs > 0 {
                tracing::info!(group = ?self.key.group, partition = ?self.partition, jobs, "a queue gives back the jobs that it was about to send, because its leader changes or stops");
            }
            self.write_at_once.notify_one();
            // The writer backs off after each failure.
            let written = async { while self.flush().await.is_err() && !self.stopped.is_cancelled() {} };
            if timeout(DRAIN_TIMEOUT, written).await.is_err() {
                log_limited!(self.partition.log_limiter, info, group = ?self.key.group, partition = ?self.partition,
                    "the share coordinator did not confirm a queue's last write in time; jobs that no worker received may stay locked");
            }
        })
    }
}

impl Shares {
    /// Drains all queues for good, because the node stops. The share coordinators must still run.
    pub async fn stop_deliveries(&self) {
        self.is_stopping.store(true, Ordering::Release);
        let loaded: Vec<_> = self.partitions.lock().values().filter_map(|cell| cell.get().cloned()).collect();
        let mut drains = Vec::new();
        for loaded in &loaded {
            if let Loaded::Queue(queue) = loaded {
                drains.push(queue.drain());
            }
        }
        join_all(drains).await;
    }
}
