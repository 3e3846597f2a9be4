//! Moves the writes of `page-cache` topics to a background thread while the kernel throttles them.
//!
//! With too many dirty pages, the kernel puts the writing thread to sleep, and with it every other client of that
//! thread. After such a write, appends are staged. Their producers wait until the background thread has written them.

use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::log::Log;
use crate::log::state::State;
use crate::segment::unindexed::yield_now;

/// Linux aims at pauses of at least 10 ms, which end at a tick of its clock.
const PAUSE: Duration = Duration::from_millis(5);
/// How long appends are staged after a pause.
const THROTTLED_FOR: Duration = Duration::from_secs(1);

/// The staged `page-cache` appends of one directory.
#[derive(Debug, Default)]
pub(crate) struct ThrottledWrites {
    until_ms: AtomicU64,
    /// Has each log at most once.
    logs: Mutex<VecDeque<Weak<Log>>>,
    added: Notify,
}

impl ThrottledWrites {
    /// Never returns, and blocks its thread for each write.
    pub(crate) async fn run(&self) {
        loop {
            let next = self.logs.lock().pop_front();
            let Some(log) = next else {
                self.added.notified().await;
                continue;
            };
            if let Some(log) = log.upgrade() {
                let _writing = log.mark.lock_writes().await;
                log.state.lock().staging.is_throttled = false;
                // After a failure, maintenance retries. A roll or a changed config may need a sync.
                if log.write_staged_buffered().is_ok() {
                    log.mark.mark();
                }
            }
            yield_now().await;
        }
    }
}

impl Log {
    /// Runs a write to the page cache, and notices if the kernel pauses it.
    pub(super) fn watch_for_pause<T>(&self, write: impl FnOnce() -> T) -> T {
        let scheduler = self.health().scheduler();
        let start = scheduler.now();
        let result = write();
        if let Some((_, end)) = start.zip(scheduler.now()).filter(|(start, end)| end.saturating_sub(*start) >= PAUSE) {
            self.resources.throttled.until_ms.store((end + THROTTLED_FOR).as_millis() as u64, Ordering::Relaxed);
        }
        result
    }

    pub(super) fn is_throttled(&self) -> bool {
        let until = Duration::from_millis(self.resources.throttled.until_ms.load(Ordering::Relaxed));
        self.health().scheduler().now().is_some_and(|now| now < until)
    }

    /// Leaves staged data that needs no sync to the background thread. Returns false if group commit must take it.
    pub(super) fn queue_throttled(&self, state: &mut State) -> bool {
        let writes = &self.resources.throttled;
        if state.waits_for_syncs() || state.staging.is_idle() || writes.until_ms.load(Ordering::Relaxed) == 0 {
            return false;
        }
        if !std::mem::replace(&mut state.staging.is_throttled, true) {
            writes.logs.lock().push_back(self.weak());
            writes.added.notify_one();
        }
        true
    }
}
