//! The *switch* to a copy of the log, which ends a move between log directories.
//!
//! A switch locks out appends for about ten syncs, which takes seconds on a saturated disk. It is therefore announced,
//! so that writers and fetchers can wait for it without blocking their network thread. Only the locks keep the two
//! logs equal: a caller that misses the announcement blocks on them.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use goatq_storage::log::Log;
use tokio::time::sleep;

use crate::{Partition, listener};

/// How often a waiter checks for the end of a switch. Appends in progress get as long before it begins.
pub const SWITCH_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Keeps a switch announced until it is dropped.
#[must_use = "appends go on when this is dropped"]
pub struct AnnouncedSwitch<'a>(&'a Partition);

impl Drop for AnnouncedSwitch<'_> {
    fn drop(&mut self) {
        self.0.is_switching.store(false, Ordering::Release);
    }
}

#[doc(hidden)]
impl Partition {
    /// Holds back writers and the fetcher. Keep the result until [`Self::replace_log`] returns.
    pub async fn announce_switch(&self) -> AnnouncedSwitch<'_> {
        self.is_switching.store(true, Ordering::Release);
        let announced = AnnouncedSwitch(self);
        sleep(SWITCH_CHECK_INTERVAL).await;
        announced
    }

    /// Returns whether an append would block until the log is replaced.
    pub fn is_switching(&self) -> bool {
        self.is_switching.load(Ordering::Acquire)
    }

    /// Returns whether a writer should wait for a switch. On a stalled disk, its append fails at once instead.
    pub fn must_wait_for_switch(&self) -> bool {
        self.is_switching() && !self.is_stalled()
    }

    /// Waits while [`Self::must_wait_for_switch`]. Cancel-safe.
    pub async fn wait_for_switch(&self) {
        while self.must_wait_for_switch() {
            sleep(SWITCH_CHECK_INTERVAL).await;
        }
    }

    /// Swaps in another log with the same records while appends and truncation are locked out. `retire` gets the old
    /// log once new reads no longer use it. Returns `None` if the partition is closed. Blocks.
    pub fn replace_log<E>(
        self: &Arc<Self>,
        replace: impl FnOnce(&Arc<Log>) -> Result<Arc<Log>, E>,
        retire: impl FnOnce(&Log),
    ) -> Option<Result<(), E>> {
        let follower = self.follower.lock();
        let appends = self.appends.lock();
        if self.closed.load(Ordering::Acquire) {
            return None;
        }
        let old = self.log();
        let replaced = replace(&old).map(|log| {
            let leader = self.leader.lock();
            log.succeed(&old);
            *self.log.write() = log;
            drop(leader);
            retire(&old);
        });
        drop(appends);
        drop(follower);
        if replaced.is_ok() {
            // The configuration may have changed since the new log was opened.
            self.log().reconfigure(self.config().log.clone());
            listener::listen(self);
            self.nudge_readers();
        }
        Some(replaced)
    }
}
