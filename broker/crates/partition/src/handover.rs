//! Leadership handover during controlled shutdown.
//!
//! A replica that is ahead of the new leader must truncate, which takes several syncs and delays commits on the new
//! leader. To avoid that, a stopping broker first rejects client appends, and gives up leadership once all in-sync
//! replicas have caught up.

use std::sync::atomic::Ordering;

use crate::partition::{NONE, Partition};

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

    /// Waits until the leader epoch ends for any reason. Cancel-safe.
    pub async fn until_handed_over(&self, leader_epoch: i32) {
        // This offset is never reached, so only the end of the epoch completes the wait.
        let _ = self.wait_committed(i64::MAX, leader_epoch).await;
    }
}
