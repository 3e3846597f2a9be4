//! What a network thread has done since it last ran out of work.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A larger request justifies a wake-up and a write of its own.
const SMALL_REQUEST_BYTES: usize = 8 << 10;
/// A thread that receives this many small requests without parking is saturated.
const SATURATION_REQUESTS: u64 = 32;

/// The counters of one thread.
#[derive(Debug, Default)]
pub struct Activity {
    pub turns: super::turns::Turns,
    small_requests: AtomicU64,
    pending_acks: AtomicU64,
}

/// Counts a request as waiting for a disk or for replicas, until dropped.
#[derive(Debug)]
pub struct PendingAck(Arc<Activity>);

impl Activity {
    pub fn record_request(&self, bytes: usize) {
        self.small_requests.fetch_add(u64::from(bytes <= SMALL_REQUEST_BYTES), Ordering::Relaxed);
    }

    pub fn pending_ack(self: &Arc<Self>) -> PendingAck {
        self.pending_acks.fetch_add(1, Ordering::Relaxed);
        PendingAck(Arc::clone(self))
    }

    /// Returns whether small requests arrive faster than the thread serves them.
    pub fn is_saturated(&self) -> bool {
        self.small_requests.load(Ordering::Relaxed) >= SATURATION_REQUESTS
    }

    /// Records that the thread is out of work. Returns whether it may linger: it has served small requests, and no
    /// acknowledgement would be delayed.
    pub(super) fn park(&self) -> bool {
        self.small_requests.swap(0, Ordering::Relaxed) > 0 && self.pending_acks.load(Ordering::Relaxed) == 0
    }
}

impl Drop for PendingAck {
    fn drop(&mut self) {
        self.0.pending_acks.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lingers_only_after_small_requests_that_need_no_acknowledgement() {
        let activity = Arc::new(Activity::default());
        let lingers_after = |bytes| {
            activity.record_request(bytes);
            activity.park()
        };
        assert!(lingers_after(100) && !activity.park());
        assert!(!lingers_after(SMALL_REQUEST_BYTES + 1));
        let pending = activity.pending_ack();
        assert!(!lingers_after(100));
        drop(pending);
        assert!(lingers_after(100));
    }
}
