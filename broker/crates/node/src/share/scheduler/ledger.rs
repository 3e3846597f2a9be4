//! The durable part of a queue: which offsets are unfinished, and how their deliveries went.
//!
//! An offset below `end` is finished unless its page marks it, and a page without marks does not exist. The state
//! therefore grows with the unfinished records, not with the distance between them.
//!
//! An encoded page is a bitmap of 16 words, followed by 13 bytes for each [`Attempt`]: the position in the page (u16),
//! the deliveries (i16), the phase (u8) and the retry time (i64). All are big-endian.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use goatq_coordinator::share::queue::{MAX_PAGES, QueueState};
use goatq_coordinator::share::state::{DeliveryState, ShareProgress};
use goatq_rpc::queue_state::{QueueChange, QueueHead, QueuePage};

use crate::share::dead_letters::Cause;

/// Offsets per page.
const PAGE: i64 = 1024;

type Bitmap = [u64; PAGE as usize / 64];

/// What the log cannot tell about an unfinished record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) deliveries: i16,
    pub(super) phase: Phase,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// The record may be delivered again from this wall time.
    Retry(i64),
    /// A member holds a durable lock.
    Locked,
    /// The record is finished once its dead letter is durable.
    Archiving(Cause),
}

#[derive(Debug)]
pub(crate) struct Ledger {
    state_epoch: i32,
    head: QueueHead,
    pages: BTreeMap<i64, Bitmap>,
    attempts: BTreeMap<i64, Attempt>,
    unfinished: i64,
    /// Pages that changed since the last write.
    dirty: BTreeSet<i64>,
    /// The end offset in the last write.
    written_end: i64,
}

/// Returns an offset's word in its page, and its bit in that word.
fn position(offset: i64) -> (usize, u64) {
    (offset.rem_euclid(PAGE) as usize / 64, 1 << offset.rem_euclid(64))
}

impl Ledger {
    /// Restores the stored state, including what the group did as a plain share group. A new group starts at
    /// `initial_offset`. Returns `None` if the state is malformed.
    pub(crate) fn restore(progress: &ShareProgress, stored: &QueueState, initial_offset: i64) -> Option<Self> {
        let head = stored.head?;
        let mut ledger = Self {
            state_epoch: progress.state_epoch,
            head,
            pages: BTreeMap::new(),
            attempts: BTreeMap::new(),
            unfinished: 0,
            dirty: BTreeSet::new(),
            written_end: head.end_offset,
        };
        for (number, data) in &stored.pages {
            ledger.decode(*number, data)?;
        }
        // An interrupted write leaves pages ahead of the head.
        ledger.truncate(head.end_offset);
        let end = head.end_offset.max(progress.start_offset);
        ledger.skip_to(if end < 0 { initial_offset } else { end });
        for run in progress.records.within(ledger.end(), i64::MAX - 1) {
            let is_available = run.value.state == DeliveryState::Available;
            for offset in ledger.end()..if is_available { run.last + 1 } else { run.first } {
                if ledger.is_full() {
                    return None;
                }
                ledger.append(offset);
                if offset >= run.first {
                    ledger.set(offset, Attempt { deliveries: run.value.count, phase: Phase::Retry(i64::MIN) });
                }
            }
            ledger.skip_to(run.last + 1);
        }
        Some(ledger)
    }

    /// Returns the first offset that the queue has not taken in.
    pub(super) fn end(&self) -> i64 {
        self.head.end_offset
    }

    /// Returns the number of unfinished offsets below the end.
    pub(super) fn unfinished(&self) -> i64 {
        self.unfinished
    }

    pub(super) fn is_full(&self) -> bool {
        self.pages.len() >= MAX_PAGES
    }

    pub(super) fn is_unfinished(&self, offset: i64) -> bool {
        let (word, bit) = position(offset);
        self.pages.get(&(offset / PAGE)).is_some_and(|page| page[word] & bit != 0)
    }

    /// Returns the first unfinished offset from `from` onwards.
    pub(super) fn next_unfinished(&self, from: i64) -> Option<i64> {
        self.pages.range(from / PAGE..).find_map(|(number, page)| {
            (number * PAGE..).step_by(64).zip(page).filter(|(base, _)| base + 64 > from).find_map(|(base, word)| {
                let word = word & (u64::MAX << (from - base).max(0));
                (word != 0).then(|| base + i64::from(word.trailing_zeros()))
            })
        })
    }

    pub(super) fn attempts(&self) -> &BTreeMap<i64, Attempt> {
        &self.attempts
    }

    pub(super) fn deliveries(&self, offset: i64) -> i16 {
        self.attempts.get(&offset).map_or(0, |attempt| attempt.deliveries)
    }

    /// Adds an unfinished offset at or after the end. The offsets in between are finished.
    pub(super) fn append(&mut self, offset: i64) {
        let (word, bit) = position(offset);
        self.pages.entry(offset / PAGE).or_default()[word] |= bit;
        self.dirty.insert(offset / PAGE);
        self.unfinished += 1;
        self.head.end_offset = offset + 1;
    }

    /// Finishes the offsets from the end up to `end`.
    pub(super) fn skip_to(&mut self, end: i64) {
        self.head.end_offset = self.end().max(end);
    }

    /// Forgets the offsets from `end` onwards.
    pub(crate) fn truncate(&mut self, end: i64) {
        while let Some(offset) = self.next_unfinished(end) {
            self.finish(offset);
        }
        self.head.end_offset = self.end().min(end);
    }

    /// Records the attempt of an unfinished offset.
    pub(super) fn set(&mut self, offset: i64, attempt: Attempt) {
        self.attempts.insert(offset, attempt);
        self.dirty.insert(offset / PAGE);
    }

    pub(super) fn finish(&mut self, offset: i64) {
        let (number, (word, bit)) = (offset / PAGE, position(offset));
        let Some(page) = self.pages.get_mut(&number).filter(|page| page[word] & bit != 0) else { return };
        page[word] &= !bit;
        if *page == Bitmap::default() {
            self.pages.remove(&number);
        }
        self.attempts.remove(&offset);
        self.dirty.insert(number);
        self.unfinished -= 1;
    }

    pub(crate) fn dead_lettered(&self) -> i64 {
        self.head.dead_lettered
    }

    pub(super) fn count_dead_letter(&mut self) {
        self.head.dead_lettered = self.head.dead_lettered.saturating_add(1);
    }

    pub(crate) fn is_dirty(&self) -> bool {
        !self.dirty.is_empty() || self.written_end != self.end()
    }

    /// Returns the next write. The caller has one in flight at a time.
    pub(crate) fn next_write(&mut self) -> QueueChange {
        self.head.sequence += 1;
        self.written_end = self.end();
        let start_offset = self.next_unfinished(0).unwrap_or(self.end());
        let dirty = std::mem::take(&mut self.dirty).into_iter();
        QueueChange {
            state_epoch: self.state_epoch,
            head: self.head,
            start_offset,
            delivery_complete_count: i32::try_from(self.end() - start_offset - self.unfinished).unwrap_or(i32::MAX),
            pages: dirty.map(|number| QueuePage { number, data: self.encode(number) }).collect(),
        }
    }

    /// Includes the pages of a failed write in the next one.
    pub(crate) fn on_write_failed(&mut self, change: &QueueChange) {
        self.dirty.extend(change.pages.iter().map(|page| page.number));
    }

    fn encode(&self, number: i64) -> Bytes {
        let mut data = Vec::new();
        self.pages.get(&number).into_iter().flatten().for_each(|word| data.put_u64(*word));
        for (offset, attempt) in self.attempts.range(number * PAGE..(number + 1) * PAGE) {
            let (phase, retry_ms) = match attempt.phase {
                Phase::Retry(retry_ms) => (0, retry_ms),
                Phase::Locked => (1, 0),
                Phase::Archiving(Cause::Rejected) => (2, 0),
                Phase::Archiving(Cause::DeliveryLimit) => (3, 0),
                Phase::Archiving(Cause::Expired) => (4, 0),
            };
            data.put_u16((offset % PAGE) as u16);
            data.put_i16(attempt.deliveries);
            data.put_u8(phase);
            data.put_i64(retry_ms);
        }
        data.into()
    }

    fn decode(&mut self, number: i64, mut data: &[u8]) -> Option<()> {
        let base = (0..i64::MAX / PAGE - 1).contains(&number).then(|| number * PAGE)?;
        let mut page = Bitmap::default();
        for word in &mut page {
            *word = data.try_get_u64().ok()?;
            self.unfinished += i64::from(word.count_ones());
        }
        self.pages.insert(number, page);
        while !data.is_empty() {
            let offset = base + i64::from(data.try_get_u16().ok()?) % PAGE;
            let deliveries = data.try_get_i16().ok()?;
            let phase = match (data.try_get_u8().ok()?, data.try_get_i64().ok()?) {
                _ if !self.is_unfinished(offset) => return None,
                (0, retry_ms) => Phase::Retry(retry_ms),
                (1, _) => Phase::Locked,
                (2, _) => Phase::Archiving(Cause::Rejected),
                (3, _) => Phase::Archiving(Cause::DeliveryLimit),
                (4, _) => Phase::Archiving(Cause::Expired),
                _ => return None,
            };
            self.attempts.insert(offset, Attempt { deliveries, phase });
        }
        Some(())
    }
}
