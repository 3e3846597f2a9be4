//! Connects the rounds with [`Shortage`], and reports its choice.

use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::round::DirtyLog;
use super::shortage::{Shortage, WriteBack};
use super::{GroupCommit, Shared};
use crate::commit::journal::{Frame, Journal, Offer, Route};

/// Counts a direct write of write-back, until it is dropped.
pub(super) struct WritingBack<'a>(&'a Shared);

impl Drop for WritingBack<'_> {
    fn drop(&mut self) {
        drop(self.0.update_shortage());
        self.0.write_backs.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shared {
    pub(super) fn begin_write_back(&self) -> WritingBack<'_> {
        drop(self.update_shortage());
        self.write_backs.fetch_add(1, Ordering::Relaxed);
        WritingBack(self)
    }

    /// Brings the measurement up to the present.
    pub(super) fn update_shortage(&self) -> MutexGuard<'_, Shortage> {
        // A journal on another disk takes no bandwidth from write-back, so skipping it would save none.
        let shares_disk = self.journal.as_ref().is_some_and(|journal| journal.external_dir().is_none());
        let write_back = if !shares_disk || self.write_backs.load(Ordering::Relaxed) == 0 {
            WriteBack::Idle
        } else if self.health.scheduler().waiting_bulk() > 0 || self.flow.lock().is_behind() {
            WriteBack::Queued
        } else {
            WriteBack::Running
        };
        let mut shortage = self.shortage.lock();
        if let Some(now) = self.health.scheduler().now() {
            shortage.advance(now, write_back);
        }
        shortage
    }

    /// Chooses a route for each log, and builds the frame.
    pub(super) fn route(&self, journal: &Journal, logs: &mut [DirtyLog]) -> (Vec<Route>, Option<Frame>) {
        let shortage = self.update_shortage();
        let room = self.file_commits.left_of(shortage.bypass_room());
        let window = shortage.window;
        let busy_bytes = if shortage.configured.is_some() { 0 } else { journal.limits().file_bytes / 2 };
        drop(shortage);
        for DirtyLog { slot, log, batch, journaled_bytes } in &mut *logs {
            // Other logs would save little bandwidth, and keep the journal's latency.
            let is_busy = slot.recent_bytes.lock().as_of(window) >= busy_bytes;
            let is_internal = || batch.staged.iter().any(|write| write.name.starts_with("__"));
            // A log that write-back has taken waits behind other bulk I/O.
            if room.logs > 0 && is_busy && !is_internal() && slot.writing.try_lock().is_ok() {
                *journaled_bytes = Some(log.journaled_bytes());
            }
        }
        let offers = logs.iter().map(|log| Offer {
            owner: log.slot.id,
            staged: &log.batch.staged,
            journaled_bytes: log.journaled_bytes,
        });
        let (routes, frame) = journal.admit(&Vec::from_iter(offers), room);
        for (log, route) in logs.iter().zip(&routes).filter(|(_, route)| **route != Route::NextRound) {
            let is_bypassing = *route == Route::FilesInTurn;
            if log.slot.is_bypassing.swap(is_bypassing, Ordering::Relaxed) != is_bypassing {
                self.route_changes.fetch_add(1, Ordering::Relaxed);
            }
        }
        (routes, frame)
    }
}

#[doc(hidden)]
impl GroupCommit {
    /// Returns whether small commits skip the journal.
    pub fn is_short_of_bandwidth(&self) -> bool {
        self.shared.shortage.lock().is_short_of_bandwidth()
    }

    /// Returns how often a log has begun or ceased to skip the journal for that reason.
    pub fn route_changes(&self) -> u64 {
        self.shared.route_changes.load(Ordering::Relaxed)
    }

    /// Sets whether small commits skip the journal. With `None`, that depends on the disk and its load.
    pub fn configure_bypass(&self, is_enabled: Option<bool>) {
        self.shared.shortage.lock().configured = is_enabled;
    }
}
