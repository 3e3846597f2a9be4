//! Records that cannot be read. They stay unfinished, and hold back only the records that must follow them.
//!
//! A failed read marks a range of offsets. No record in it is ready, and the scan does not enter it. The caller probes
//! each range with a backoff. A success removes the range, and a failure narrows it to what that failure affects.
//!
//! A marked record in the window holds up its key as any other does. The scan of an ordered queue waits before a range,
//! because it does not know the keys there. That of another queue skips the range, and returns for it later.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use goatq_coordinator::runtime::machine::Now;
use goatq_runtime::backoff::ExponentialBackoff;

use super::Scheduler;
use super::entry::Entry;

/// The delays before the probes of a range.
pub(crate) const PROBE_BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(100, 5_000);
/// Beyond this many ranges, the last two become one.
const MAX_RANGES: usize = 1_024;

#[derive(Debug, Clone, Copy)]
struct Mark {
    end: i64,
    /// Whether a probe has failed too. Until then, the read may only have been slow.
    is_confirmed: bool,
    failures: u32,
    probe_at: Duration,
}

/// The marked ranges, by their first offset. They do not overlap.
#[derive(Debug, Default)]
pub(super) struct Unreadable(BTreeMap<i64, Mark>);

impl Unreadable {
    pub(super) fn contains(&self, offset: i64) -> bool {
        self.find(offset).is_some()
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.0.values().any(|mark| mark.is_confirmed)
    }

    fn find(&self, offset: i64) -> Option<(i64, Mark)> {
        let (start, mark) = self.0.range(..=offset).next_back()?;
        (offset < mark.end).then_some((*start, *mark))
    }

    /// Marks the offsets up to the next range.
    fn insert(&mut self, offsets: Range<i64>, now: Now) {
        if self.contains(offsets.start) {
            return;
        }
        let end = self.0.range(offsets.clone()).next().map_or(offsets.end, |(next, _)| *next);
        let probe_at = now.monotonic + PROBE_BACKOFF.initial;
        self.0.insert(offsets.start, Mark { end, is_confirmed: false, failures: 1, probe_at });
        if self.0.len() > MAX_RANGES
            && let Some((_, last)) = self.0.pop_last()
            && let Some(mut previous) = self.0.last_entry()
        {
            previous.get_mut().end = last.end;
        }
    }
}

impl Scheduler {
    /// Marks the offsets that a failed read at the first of them may affect.
    pub(crate) fn on_read_failed(&mut self, offsets: Range<i64>, now: Now) {
        self.window.unreadable.insert(offsets.clone(), now);
        if let Some((start, mark)) = self.window.unreadable.find(offsets.start) {
            self.place_again(start..mark.end, now);
        }
    }

    /// Returns the offset to probe next, and the time until then. A new range goes first.
    pub(crate) fn next_probe(&self, now: Now) -> Option<(i64, Duration)> {
        let (start, mark) = self.window.unreadable.0.iter().min_by_key(|(_, it)| (it.is_confirmed, it.probe_at))?;
        Some((*start, mark.probe_at.saturating_sub(now.monotonic)))
    }

    /// Returns the first offset that the queue still needs of the range that has `offset`.
    pub(crate) fn needed_in_range(&self, offset: i64) -> Option<i64> {
        let (start, mark) = self.window.unreadable.find(offset)?;
        Some(self.ledger.next_needed(start)).filter(|needed| *needed < mark.end)
    }

    /// Backs off from the offsets that a failed probe affects. The rest of their range gets a probe of its own.
    pub(crate) fn on_probe_failed(&mut self, offsets: Range<i64>, now: Now) {
        let Some((start, mut mark)) = self.window.unreadable.find(offsets.start) else { return };
        let marks = &mut self.window.unreadable.0;
        mark.is_confirmed = true;
        if offsets.end < mark.end && marks.len() < MAX_RANGES {
            marks.insert(offsets.end, Mark { probe_at: now.monotonic, ..mark });
            mark.end = offsets.end;
        }
        mark.probe_at = now.monotonic + PROBE_BACKOFF.delay_after(mark.failures);
        mark.failures = mark.failures.saturating_add(1);
        marks.insert(start, mark);
    }

    /// Removes the range that has `offset`.
    pub(crate) fn on_readable(&mut self, offset: i64, now: Now) {
        let Some((start, mark)) = self.window.unreadable.find(offset) else { return };
        self.window.unreadable.0.remove(&start);
        self.place_again(start..mark.end, now);
        self.events.available = true;
        self.events.archiving = true;
    }

    /// Goes backwards, so that the first records stay in a full window.
    fn place_again(&mut self, offsets: Range<i64>, now: Now) {
        let entries: Vec<_> = self.window.entries().range(offsets).rev().map(|(_, entry)| *entry).collect();
        for entry in entries {
            self.window.unschedule(&entry);
            self.place(entry, now);
        }
    }

    /// Returns whether a record cannot be read, or must follow one that cannot because of a single active consumer.
    pub(super) fn is_held_back(&self, offset: i64) -> bool {
        let unreadable = &self.window.unreadable;
        if self.rules.group.single_active_consumer {
            return unreadable.0.range(..=offset).next().is_some();
        }
        unreadable.contains(offset)
    }

    /// Returns until when an unreadable record waits in the index, if it would take the room of readable ones.
    pub(super) fn set_aside_until_ms(&self, entry: &Entry, now: Now) -> Option<i64> {
        let lacks_room = self.is_short_of_memory || self.window.entries().len() >= self.rules.lookahead;
        let waits =
            lacks_room && self.window.unreadable.contains(entry.offset) && !self.rules.group.single_active_consumer;
        waits.then(|| now.wall_ms.saturating_add(PROBE_BACKOFF.max.as_millis() as i64))
    }

    /// Moves the scan past the ranges that it has reached, unless the queue is ordered. No scan may be in flight.
    ///
    /// All their offsets count as unfinished, until a scan shows which of them have records.
    pub(crate) fn skip_unreadable(&mut self) {
        if self.rules.group.key_order || self.rules.group.single_active_consumer {
            return;
        }
        self.skipped.retain(|start, end| self.ledger.next_needed(*start) < *end);
        while !self.window.unreadable.0.is_empty() {
            let start = self.ledger.next_needed(self.cursor);
            let Some((_, mark)) = self.window.unreadable.find(start).filter(|(_, it)| it.is_confirmed) else { return };
            let end = self.ledger.extend_to(mark.end);
            if end <= start {
                return;
            }
            self.skipped.insert(start, end);
            self.cursor = end;
            self.fair_scan.on_cursor(end);
        }
    }

    /// Returns the first skipped offset that can be read now.
    pub(super) fn next_skipped(&self) -> Option<i64> {
        self.skipped.iter().find_map(|(start, end)| {
            let mut offset = self.ledger.next_needed(*start);
            while let Some((_, mark)) = self.window.unreadable.find(offset) {
                offset = self.ledger.next_needed(mark.end);
            }
            (offset < *end).then_some(offset)
        })
    }

    /// Returns the skipped range that has `offset`.
    pub(super) fn skipped_at(&self, offset: i64) -> Option<Range<i64>> {
        let (start, end) = self.skipped.range(..=offset).next_back()?;
        (offset < *end).then_some(*start..*end)
    }

    /// Takes in the part of a scan that lies in the skipped range in which it began.
    pub(super) fn on_skipped_scanned(&mut self, skipped: Range<i64>, range: Range<i64>, entries: &[Entry], now: Now) {
        let range = range.start..range.end.min(skipped.end);
        let entries = &entries[..entries.partition_point(|entry| entry.offset < range.end)];
        self.take_in(&range, entries, now, |scheduler, entry| !scheduler.fair_scan.forget(entry.offset));
        self.skipped.remove(&skipped.start);
        let rest = [(skipped.start, range.start), (range.end, skipped.end)];
        self.skipped.extend(rest.into_iter().filter(|(start, end)| start < end));
    }
}
