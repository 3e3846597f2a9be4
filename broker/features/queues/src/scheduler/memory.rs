//! The scheduler's size, and how it works while the node is short of memory for queues.
//!
//! It then keeps only enough records in memory to go on delivering. The others wait in the log and the index file.

use std::collections::{BTreeMap, BTreeSet};

use super::{STALLED_GROWTH, Scheduler};

/// The look-ahead during a shortage, besides the locked records.
pub(crate) const SHORT_LOOKAHEAD: usize = 128;
/// What a record adds to the window.
pub(crate) const RECORD_BYTES: usize = 200;

/// Estimates the memory of a B-tree. Inserting in order leaves its nodes half full.
pub(super) fn map_bytes<K, V>(map: &BTreeMap<K, V>) -> usize {
    2 * map.len() * size_of::<(K, V)>()
}

pub(super) fn set_bytes<T>(set: &BTreeSet<T>) -> usize {
    2 * set.len() * size_of::<T>()
}

impl Scheduler {
    pub(crate) fn bytes(&self) -> usize {
        let locks =
            map_bytes(&self.locks) + set_bytes(&self.unsent) + set_bytes(&self.returns) + map_bytes(&self.lapsed);
        let others = set_bytes(&self.archiving) + map_bytes(&self.first_received) + self.fair_scan.bytes();
        self.window.bytes() + self.index.bytes() + self.ledger.bytes() + locks + others
    }

    /// Returns how many offsets below `log_end` the scan has yet to cover.
    pub(crate) fn unscanned(&self, log_end: i64) -> usize {
        let next = self.ledger.next_unfinished(self.next_skipped().unwrap_or(self.cursor)).unwrap_or(self.ledger.end());
        usize::try_from(log_end - next).unwrap_or(0)
    }

    /// Returns whether a shortage begins.
    pub(crate) fn set_short_of_memory(&mut self, is_short: bool) -> bool {
        self.index.spills_early = is_short;
        !std::mem::replace(&mut self.is_short_of_memory, is_short) && is_short
    }

    pub(super) fn scan_lacks_memory(&self) -> bool {
        let growth = if self.window.ready_count() == 0 { STALLED_GROWTH } else { 1 };
        self.is_short_of_memory && self.in_memory() >= self.locks.len() + growth * SHORT_LOOKAHEAD
    }

    /// Records that fall due have room of their own, so that a backlog does not make them late. A shortage limits only
    /// the ready records, because all others in the window may be waiting for one in the index.
    pub(super) fn has_room_for_due(&self) -> bool {
        self.has_room(2 * self.rules.lookahead)
            && (!self.is_short_of_memory || self.window.ready_count() < 4 * SHORT_LOOKAHEAD)
    }
}
