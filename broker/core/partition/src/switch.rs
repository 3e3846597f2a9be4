//! The *switch* to a copy of the log, which ends a move between log directories.
//!
//! A switch locks out appends for about ten syncs, which takes seconds on a saturated disk. It therefore withholds
//! [permits](crate::permit), for which writers wait without blocking their thread.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use goatq_storage::log::Log;

use crate::{Partition, listener};

/// Keeps a switch announced until it is dropped.
#[must_use = "appends go on when this is dropped"]
pub struct AnnouncedSwitch<'a>(&'a Partition);

impl Drop for AnnouncedSwitch<'_> {
    fn drop(&mut self) {
        self.0.permits.lock().is_switching = false;
        self.0.permits_changed.notify_waiters();
    }
}

impl Partition {
    /// Holds back new writers, and waits for the others. Keep the result until [`Self::replace_log`] returns.
    pub async fn announce_switch(&self) -> AnnouncedSwitch<'_> {
        self.permits.lock().is_switching = true;
        let announced = AnnouncedSwitch(self);
        self.until_permits_return().await;
        announced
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
            log.succeed(&old);
            let leader = self.leader.lock();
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
