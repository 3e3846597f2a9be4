//! The fair scan: while the window is full, it reads on for the tenants that have few records there.
//!
//! It skips the records of a tenant that has its share of the window, and returns for them once half of that share is
//! gone. Each tenant's records therefore enter the window in offset order.
//!
//! Records that fall due fill the window in the same way. Those of a tenant that has its share wait in the index.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use goatq_coordinator::runtime::machine::Now;

use super::entry::Entry;
use super::index::Wait;
use super::memory::{map_bytes, set_bytes};
use super::{MAX_ARCHIVING, Scheduler};

/// A tenant's share is this part of the free room, so that some room stays free for the next tenant.
const SHARES: usize = 64;
/// The number of taken records in the index that pauses the fair scan.
const MAX_INDEXED: usize = 1_000_000;
/// The number of tenants with skipped records that pauses the fair scan.
const MAX_SKIPPED: usize = 256;

#[derive(Debug, Default)]
pub(super) struct FairScan {
    /// Each unfinished record from the cursor to this offset is taken, or its tenant is in `skipped`.
    end: i64,
    /// By tenant: the offset from which its records were skipped.
    skipped: BTreeMap<u64, i64>,
    /// The unfinished records that were taken ahead of the cursor. At most half the look-ahead, and one scan.
    taken: BTreeSet<i64>,
    /// The taken records that have gone to the index. They no longer count against that limit.
    indexed: BTreeSet<i64>,
}

fn share_of(free: usize) -> usize {
    free.div_ceil(SHARES).max(1)
}

impl FairScan {
    pub(super) fn bytes(&self) -> usize {
        map_bytes(&self.skipped) + set_bytes(&self.taken) + set_bytes(&self.indexed)
    }

    pub(super) fn has_taken(&self, offset: i64) -> bool {
        self.taken.contains(&offset) || self.indexed.contains(&offset)
    }

    pub(super) fn on_indexed(&mut self, offset: i64) {
        if self.taken.remove(&offset) {
            self.indexed.insert(offset);
        }
    }

    /// Handles a record that is finished, or that the cursor has reached. Returns whether it was taken.
    pub(super) fn forget(&mut self, offset: i64) -> bool {
        self.taken.remove(&offset) || self.indexed.remove(&offset)
    }

    pub(super) fn on_cursor(&mut self, cursor: i64) {
        if cursor >= self.end {
            self.end = cursor;
            self.skipped.clear();
        }
        self.skipped.values_mut().for_each(|from| *from = cursor.max(*from));
    }
}

impl Scheduler {
    /// With order per key, a skipped record could be the first of a key that another tenant also uses.
    fn has_fair_scan(&self) -> bool {
        self.rules.group.fairness_header.is_some() && !self.rules.group.key_order
    }

    fn tenant_share(&self) -> usize {
        share_of((self.rules.lookahead / 2).saturating_sub(self.fair_scan.taken.len()))
    }

    /// Returns whether the room that is left for due records is kept for the tenants that have few.
    pub(super) fn is_crowded(&self) -> bool {
        !self.has_room(2 * self.rules.lookahead - self.rules.lookahead / 4)
    }

    /// Decides about a record that has become due.
    pub(super) fn must_wait_for_turn(&self, entry: &Entry) -> bool {
        let may_wait = self.has_fair_scan() && entry.priority == 0 && self.index.has_room(Wait::Turn);
        let free = (2 * self.rules.lookahead).saturating_sub(self.window.entries().len());
        may_wait && self.is_crowded() && self.window.count_of(entry.tenant) >= share_of(free)
    }

    pub(super) fn next_fair_scan(&self) -> Option<i64> {
        let FairScan { end, skipped, taken, indexed } = &self.fair_scan;
        let is_full = taken.len() >= self.rules.lookahead / 2
            || indexed.len() >= MAX_INDEXED
            || skipped.len() >= MAX_SKIPPED
            || self.archiving.len() >= MAX_ARCHIVING;
        if is_full || !self.has_fair_scan() {
            return None;
        }
        let short = skipped.iter().filter(|(tenant, _)| self.window.count_of(**tenant) <= self.tenant_share() / 2);
        Some(short.map(|(_, from)| *from).fold(*end, i64::min))
    }

    /// Returns whether the cursor cannot move past the records that were read from `start`.
    pub(super) fn is_fair_scan(&self, start: i64) -> bool {
        self.has_fair_scan() && (!self.has_room(self.rules.lookahead) || self.ledger.next_needed(self.cursor) < start)
    }

    pub(super) fn on_fair_scan(&mut self, range: Range<i64>, entries: &[Entry], now: Now) {
        let resumes = |_: &u64, from: &mut i64| range.contains(&self.ledger.next_needed(*from));
        let resumed: Vec<_> = self.fair_scan.skipped.extract_if(.., resumes).collect();
        self.take_in(&range, entries, now, Self::admit_fairly);
        if range.end < self.fair_scan.end {
            for (tenant, _) in resumed {
                self.fair_scan.skipped.entry(tenant).or_insert(range.end);
            }
        }
        self.fair_scan.end = self.fair_scan.end.max(range.end);
    }

    fn admit_fairly(&mut self, entry: &Entry) -> bool {
        if self.fair_scan.has_taken(entry.offset) || self.fair_scan.skipped.contains_key(&entry.tenant) {
            return false;
        }
        if self.window.count_of(entry.tenant) >= self.tenant_share() {
            self.fair_scan.skipped.insert(entry.tenant, entry.offset);
            return false;
        }
        self.fair_scan.taken.insert(entry.offset)
    }
}
