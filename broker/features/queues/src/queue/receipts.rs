//! Serves workers without a session; see [`crate::scheduler::receipts`].

use std::pin::pin;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_coordinator::share::error::ShareStateError;
use goatq_rpc::queue_messages::JobExit;
use tokio::time::{Instant, timeout_at};

use super::{Acquisition, Queue};
use crate::scheduler::receipts::{Change, ChangeError, Receive};
use crate::scheduler::{Allowance, Holder, Scheduler};

/// As in SQS, a queue is purged at most once in this time.
const PURGE_INTERVAL: Duration = Duration::from_secs(60);

impl Queue {
    /// Waits until the queue has taken in the committed records, or has `wanted` ready ones. A worker then receives
    /// what it has just sent.
    pub async fn catch_up(&self, wanted: usize, limit: Duration) {
        let end = self.partition.end_for(self.scheduler.lock().rules().isolation());
        let deadline = Instant::now() + limit;
        loop {
            let stepped = pin!(self.intake_stepped.notified());
            let is_behind = self.scheduler.lock().is_behind(end, wanted);
            if !is_behind || timeout_at(deadline, stepped).await.is_err() {
                return;
            }
        }
    }

    /// Locks the next records.
    ///
    /// # Errors
    /// The queue has stopped, is being handed over, or cannot persist its locks.
    pub fn receive(
        &self,
        request: Receive,
        allowance: &mut Allowance,
    ) -> Result<Option<Acquisition<'_>>, ShareStateError> {
        if self.is_failing.load(Ordering::Acquire) || self.stopped.is_cancelled() {
            return Err(ShareStateError::NotAvailable);
        }
        if self.awaits_clock_comparison() {
            return Ok(None);
        }
        let grants = self.update(|scheduler, now| {
            if self.withholds_locks() {
                return Err(ShareStateError::NotAvailable);
            }
            self.follow_pause(scheduler, now);
            Ok(scheduler.receive(request, allowance, now))
        })?;
        Ok((!grants.is_empty()).then(|| Acquisition { queue: self, holder: request.holder, grants }))
    }

    /// Returns whether a receive would get a record or an error.
    pub fn is_worth_receiving(&self) -> bool {
        self.stopped.is_cancelled() || self.scheduler.lock().has_ready()
    }

    pub fn is_at_lock_limit(&self) -> bool {
        self.scheduler.lock().is_at_lock_limit()
    }

    pub fn first_received_ms(&self, offset: i64) -> Option<i64> {
        self.scheduler.lock().first_received_ms(offset)
    }

    /// Notes how the holder's command has ended, for the dead letter that its acknowledgement may cause.
    pub fn note_exit(&self, offset: i64, holder: Holder, exit: JobExit) {
        self.scheduler.lock().note_exit(offset, holder, exit);
    }

    /// Applies changes by offset and holder, and waits until they are persisted. They may take effect despite an error.
    pub async fn change(
        &self,
        changes: &[(i64, Holder, Change)],
    ) -> Result<Vec<Result<(), ChangeError>>, ShareStateError> {
        let apply = |scheduler: &mut Scheduler, now| {
            changes.iter().map(|&(offset, holder, change)| scheduler.change(offset, holder, change, now)).collect()
        };
        let outcomes = self.call(apply);
        self.flush().await.map(|()| outcomes)
    }

    /// Finishes all records, durably. Returns their number, or `None` if the last such purge was too recent.
    pub async fn purge_all(&self) -> Result<Option<i64>, ShareStateError> {
        let now = self.shares.clock.monotonic();
        if self.purged_at.lock().is_some_and(|at| now < at + PURGE_INTERVAL) {
            return Ok(None);
        }
        let purged = self.purge_with(Scheduler::purge_all).await?;
        *self.purged_at.lock() = Some(now);
        Ok(Some(purged))
    }
}
