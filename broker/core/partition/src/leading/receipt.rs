//! What `acks=1` needs to know of the followers: whether they have received a record, synced or not.

use std::sync::atomic::Ordering;

use goatq_metadata::planted::Planted;

use crate::{CommitError, Partition};

impl Partition {
    /// Returns whether another replica could take over. That replica has only what it has received.
    pub fn may_fail_over(&self) -> bool {
        self.is_replicated() && !self.context.planted.is_some_and(Planted::acknowledges_alone)
    }

    /// Returns whether a replica outside the ISR could take over.
    pub fn has_elr(&self) -> bool {
        self.has_elr.load(Ordering::Acquire)
    }

    /// Returns whether the in-sync followers have received the record appended at `offset` in `leader_epoch`, and this
    /// leader has synced or committed it.
    pub fn is_received(&self, offset: i64, leader_epoch: i32) -> bool {
        self.received.reached() > offset && self.leads_in(leader_epoch)
    }

    /// Waits until [`Self::is_received`].
    ///
    /// # Errors
    /// See [`CommitError`].
    pub async fn wait_received(&self, offset: i64, leader_epoch: i32) -> Result<(), CommitError> {
        self.wait_at_gate(&self.received, &self.context.commits, offset, leader_epoch, || false).await
    }

    /// Notes that a follower has taken too long to receive a record.
    pub fn mark_overdue(&self, offset: i64) {
        self.context.counts.overdue_receipts.add(1);
        self.overdue.fetch_max(offset, Ordering::Relaxed);
    }

    /// Returns whether an in-sync follower still lacks a record that is [overdue](Self::mark_overdue).
    pub fn has_slow_follower(&self) -> bool {
        self.received.reached() <= self.overdue.load(Ordering::Relaxed)
    }
}
