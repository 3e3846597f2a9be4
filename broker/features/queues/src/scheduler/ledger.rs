//! The durable part of a queue: which offsets are unfinished, and how their deliveries went.
//!
//! An offset below `end` is finished unless its page marks it, and a page without marks does not exist. The state
//! therefore grows with the unfinished records, not with the distance between them.
//!
//! An encoded page is a bitmap of 16 big-endian words, followed by its [attempts](super::attempt).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use goatq_coordinator::share::queue::{MAX_PAGES, QueueState};
use goatq_coordinator::share::state::{DeliveryState, ShareProgress};
use goatq_rpc::queue_backlog::QueueSnapshot;
use goatq_rpc::queue_state::{QueueChange, QueueHead, QueuePage};

use super::attempt::{Attempt, Phase};
use super::memory::{map_bytes, set_bytes};

const PAGE: i64 = QueueSnapshot::PAGE_OFFSETS;

type Bitmap = [u64; PAGE as usize / 64];

#[derive(Debug, Default)]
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

/// Returns the bits of the word at `base` that stand for offsets in a range.
fn mask(base: i64, offsets: &Range<i64>) -> u64 {
    let below = |offset: i64| u64::MAX.checked_shr((64 - (offset - base).clamp(0, 64)) as u32).unwrap_or(0);
    below(offsets.end) & !below(offsets.start)
}

impl Ledger {
    /// Restores the stored state, including what the group did as a plain share group. A new group starts at
    /// `initial_offset`. Returns `None` if the state is malformed.
    pub(crate) fn restore(progress: &ShareProgress, stored: &QueueState, initial_offset: i64) -> Option<Self> {
        let head = stored.head?;
        let mut ledger =
            Self { state_epoch: progress.state_epoch, head, written_end: head.end_offset, ..Self::default() };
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
                    ledger.set(offset, Attempt::new(run.value.count, Phase::Retry(i64::MIN)));
                }
            }
            ledger.skip_to(run.last + 1);
        }
        Some(ledger)
    }

    /// Takes over the state of another cluster. Returns `None` if it is malformed.
    pub(crate) fn from_snapshot(QueueSnapshot { end_offset, dead_lettered, pages }: QueueSnapshot) -> Option<Self> {
        let mut ledger =
            Self { head: QueueHead { end_offset, dead_lettered, ..QueueHead::default() }, ..Self::default() };
        pages.iter().try_for_each(|page| ledger.decode(page.number, &page.data))?;
        ledger.truncate(end_offset);
        (end_offset >= 0).then_some(ledger)
    }

    /// Returns the state for another cluster, in which the locked records are available.
    pub(crate) fn into_snapshot(mut self) -> QueueSnapshot {
        let locked = self.attempts.values_mut().filter(|attempt| matches!(attempt.phase, Phase::Locked(_)));
        locked.for_each(|attempt| {
            *attempt = Attempt { deliveries: attempt.deliveries - 1, phase: Phase::Retry(i64::MIN), ..*attempt }
        });
        let pages = self.pages.keys().map(|&number| QueuePage { number, data: self.encode(number) }).collect();
        QueueSnapshot { end_offset: self.end(), dead_lettered: self.head.dead_lettered, pages }
    }

    pub(crate) fn equals(&self, stored: &QueueState) -> bool {
        stored.head.is_some_and(|head| (head.end_offset, head.dead_lettered) == (self.end(), self.head.dead_lettered))
            && self.changed_pages(stored).next().is_none()
    }

    /// Returns the write that replaces a state which was just loaded with this one.
    pub(crate) fn replacing(mut self, progress: &ShareProgress, stored: &QueueState) -> Option<QueueChange> {
        (self.state_epoch, self.head.generation) = (progress.state_epoch, stored.head?.generation);
        self.dirty = self.changed_pages(stored).collect();
        Some(self.next_write())
    }

    fn changed_pages<'a>(&'a self, stored: &'a QueueState) -> impl Iterator<Item = i64> {
        let changed = self.pages.keys().filter(|number| stored.pages.get(number) != Some(&self.encode(**number)));
        changed.chain(stored.pages.keys().filter(|number| !self.pages.contains_key(number))).copied()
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

    pub(super) fn bytes(&self) -> usize {
        map_bytes(&self.pages) + map_bytes(&self.attempts) + set_bytes(&self.dirty)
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

    /// Returns whether an offset is unfinished, or has not been taken in.
    pub(crate) fn is_needed(&self, offset: i64) -> bool {
        offset >= self.end() || self.is_unfinished(offset)
    }

    pub(crate) fn next_needed(&self, from: i64) -> i64 {
        self.next_unfinished(from).unwrap_or(self.end().max(from))
    }

    pub(crate) fn count_needed(&self, offsets: &Range<i64>) -> i64 {
        let pages = self.pages.range(offsets.start / PAGE..).take_while(|(number, _)| *number * PAGE < offsets.end);
        let words = pages.flat_map(|(number, page)| (number * PAGE..).step_by(64).zip(page));
        let unfinished: i64 = words.map(|(base, word)| i64::from((word & mask(base, offsets)).count_ones())).sum();
        unfinished + (offsets.end - self.end().max(offsets.start)).max(0)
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

    /// Makes offsets below the end unfinished again. Returns how many there was no room for.
    pub(super) fn reopen(&mut self, offsets: Range<i64>) -> u64 {
        let offsets = offsets.start..offsets.end.min(self.end());
        for number in (offsets.start / PAGE..).take_while(|number| (number * PAGE).max(offsets.start) < offsets.end) {
            if self.is_full() {
                return offsets.end.abs_diff(offsets.start.max(number * PAGE));
            }
            for (base, word) in (number * PAGE..).step_by(64).zip(self.pages.entry(number).or_default()) {
                self.unfinished += i64::from((mask(base, &offsets) & !*word).count_ones());
                *word |= mask(base, &offsets);
            }
            self.dirty.insert(number);
        }
        0
    }

    /// Makes the offsets from the end up to `end` unfinished, as far as there is room. Returns how far that is.
    pub(super) fn extend_to(&mut self, end: i64) -> i64 {
        let added = self.end()..end;
        self.skip_to(end);
        let lacking = self.reopen(added).cast_signed();
        self.head.end_offset -= lacking;
        end - lacking
    }

    /// Returns the offset at which the group began, once.
    pub(super) fn take_skipped_end(&mut self) -> i64 {
        std::mem::take(&mut self.head.skipped_end)
    }

    /// Finishes all offsets below the end, except these unfinished ones.
    pub(super) fn finish_all_but(&mut self, kept: impl Iterator<Item = i64>) {
        self.dirty.extend(std::mem::take(&mut self.pages).into_keys());
        let attempts = std::mem::take(&mut self.attempts);
        (self.unfinished, self.head.skipped_end) = (0, 0);
        for offset in kept {
            self.reopen(offset..offset + 1);
            self.attempts.extend(attempts.get(&offset).map(|attempt| (offset, *attempt)));
        }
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

    /// Makes the next write one that has to commit. A deposed leader and its coordinator, which know nothing of newer
    /// records and locks, would otherwise confirm a request that changes nothing for them.
    pub(super) fn require_commit(&mut self) {
        if self.dirty.is_empty() {
            self.dirty.insert(self.end() / PAGE);
        }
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
        let mut attempts = self.attempts.range(number * PAGE..(number + 1) * PAGE).peekable();
        while let Some((offset, attempt)) = attempts.next() {
            let mut run = 1;
            while attempts.next_if(|(at, next)| **at == offset + i64::from(run) && *next == attempt).is_some() {
                run += 1;
            }
            attempt.encode((offset % PAGE) as u16, run, &mut data);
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
        self.pages.insert(number, page).is_none().then_some(())?;
        while !data.is_empty() {
            let (position, run, attempt) = Attempt::decode(&mut data)?;
            for offset in (base + i64::from(position)..).take(run.into()) {
                (offset < base + PAGE && self.is_unfinished(offset)).then_some(())?;
                self.attempts.insert(offset, attempt);
            }
        }
        Some(())
    }
}
