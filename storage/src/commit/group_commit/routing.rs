//! Connects the rounds with [`Shortage`], and reports its choice.

use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::round::DirtyLog;
use super::shortage::{SegmentWrites, Shortage};
use super::{GroupCommit, Shared};
use crate::commit::journal::{Frame, Journal, Offer, Route};

/// Counts a direct write to a segment, until it is dropped.
pub(super) struct CountedWrite<'a>(&'a Shared);

impl Drop for CountedWrite<'_> {
    fn drop(&mut self) {
        drop(self.0.update_shortage());
        self.0.segment_writes.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Shared {
    pub(super) fn begin_segment_write(&self) -> CountedWrite<'_> {
        drop(self.update_shortage());
        self.segment_writes.fetch_add(1, Ordering::Relaxed);
        CountedWrite(self)
    }

    /// Brings the measurement up to the present.
    pub(super) fn update_shortage(&self) -> MutexGuard<'_, Shortage> {
        // A journal on another disk takes no bandwidth from write-back, so skipping it would save none.
        let shares_disk = self.journal.as_ref().is_some_and(|journal| journal.external_dir().is_none());
        let writes = if !shares_disk || self.segment_writes.load(Ordering::Relaxed) == 0 {
            SegmentWrites::Idle
        } else if self.health.scheduler().has_waiting() {
            SegmentWrites::Queued
        } else {
            SegmentWrites::Running
        };
        let mut shortage = self.shortage.lock();
        if let Some(now) = self.health.scheduler().now() {
            shortage.advance(now, writes);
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
