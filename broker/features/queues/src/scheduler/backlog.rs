//! Changes to a queue's whole backlog: purges, the size limit, and records that a group had skipped.

use std::ops::Range;

use goatq_coordinator::runtime::machine::Now;

use super::window::Window;
use super::{MAX_ARCHIVING, Scheduler};
use crate::dead_letters::Cause;

impl Scheduler {
    /// Finishes the records below `end`, except those that workers hold and those whose dead letters are being written.
    /// Returns their number.
    pub(crate) fn purge(&mut self, end: i64) -> i64 {
        let before = self.depth(end);
        self.ledger.skip_to(end);
        self.ledger.finish_all_but(self.locks.keys().chain(&self.archiving).copied());
        self.ledger.require_commit();
        (self.window, self.must_rebuild) = (Window::default(), true);
        self.lapsed.clear();
        self.first_received.retain(|offset, _| self.locks.contains_key(offset));
        let purged = before - self.depth(end);
        self.events.purged += purged.unsigned_abs();
        purged
    }

    /// Applies a size limit to a log that ends at `end`. Returns the log end offset at which to reject producers, unless
    /// the queue makes room itself. Call it when the scan has no work: records that it will skip count until then.
    pub(crate) fn limit_depth(&mut self, limit: Option<i64>, end: i64, now: Now) -> Option<i64> {
        self.is_full = limit.is_some_and(|limit| self.depth(end) >= limit);
        let limit = limit?;
        if self.rules.group.sheds_oldest {
            let mut from = 0;
            let mut is_unreadable = false;
            while self.depth(end) - self.archiving.len() as i64 > limit
                && self.archiving.len() < MAX_ARCHIVING
                && let Some(offset) = self.ledger.next_unfinished(from)
            {
                from = offset + 1;
                if self.locks.contains_key(&offset) || self.archiving.contains(&offset) {
                    continue;
                }
                // Only the scan can tell a job from a marker or an aborted record.
                if !self.is_scanned(offset) {
                    is_unreadable = self.window.unreadable.contains(offset);
                    break;
                }
                self.stale_entries += usize::from(self.is_indexed(offset));
                self.archive(offset, Cause::Overflow, self.ledger.deliveries(offset), now);
            }
            // Dead letters that cannot be written must not let the backlog grow without a bound.
            if self.archiving.len() < MAX_ARCHIVING && !is_unreadable {
                return None;
            }
        }
        Some(self.ledger.end().max(end).saturating_add(limit - self.depth(end)))
    }

    /// Takes in the records that the group skipped because its consumers came before the queue. No scan or block may be
    /// in flight.
    pub(crate) fn take_in_skipped(&mut self, log_start: i64) -> Option<Range<i64>> {
        let skipped = log_start..self.ledger.take_skipped_end();
        if skipped.is_empty() {
            return None;
        }
        self.events.lost += self.ledger.reopen(skipped.clone());
        self.events.must_write = true;
        self.rebuild();
        Some(skipped)
    }

    /// Returns the number of unfinished records in a log that ends at `end`.
    pub(crate) fn depth(&self, end: i64) -> i64 {
        self.ledger.unfinished() + (end - self.ledger.end()).max(0)
    }
}
