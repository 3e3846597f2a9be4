//! Counts a directory's staged bytes, and lets writers wait in turn for them to fall below a limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Mutex, Notify};

#[derive(Debug, Default)]
pub(crate) struct StagedTotal {
    bytes: AtomicU64,
    freed: Notify,
    /// The first waiter holds the lock, and each waiter a clone.
    turn: Arc<Mutex<()>>,
}

impl StagedTotal {
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns whether a writer may go on without overtaking another.
    pub(crate) fn has_room(&self, limit: u64) -> bool {
        self.bytes() < limit && Arc::strong_count(&self.turn) == 1
    }

    /// Waits behind earlier callers until the total is below `limit`, and then adds `bytes`. Cancel-safe.
    pub(crate) async fn reserve(self: &Arc<Self>, bytes: u64, limit: u64) -> StagedBytes {
        let _turn = Arc::clone(&self.turn).lock_owned().await;
        while self.bytes() >= limit {
            self.freed.notified().await;
        }
        let mut reserved = StagedBytes::new(Arc::clone(self));
        reserved.add(bytes);
        reserved
    }
}

/// Bytes that count as staged in a directory until this is dropped.
#[derive(Debug)]
pub struct StagedBytes {
    bytes: u64,
    total: Arc<StagedTotal>,
}

impl StagedBytes {
    pub(crate) fn new(total: Arc<StagedTotal>) -> StagedBytes {
        StagedBytes { bytes: 0, total }
    }

    pub(crate) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.total.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn take_from(&mut self, other: &mut Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for StagedBytes {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.total.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
            self.total.freed.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn writers_get_room_in_turn_and_one_that_leaves_holds_up_no_other() {
        let total = Arc::new(StagedTotal::default());
        let oversized = total.reserve(500, 100).now_or_never().unwrap();
        let mut waiters = [(); 3].map(|()| total.reserve(100, 100).boxed());
        assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let [leaving, second, mut third] = waiters;
        drop(oversized);
        assert!(!total.has_room(100), "a newcomer would overtake the waiters");
        drop(leaving);
        assert!((&mut third).now_or_never().is_none());
        let reserved = second.now_or_never().unwrap();
        assert!((&mut third).now_or_never().is_none());
        drop(reserved);
        drop(third.now_or_never().unwrap());
        assert!(total.has_room(1));
    }
}
