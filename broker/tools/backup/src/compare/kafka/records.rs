//! Reads both logs of a partition side by side, up to the lower of their ends. While a mirror follows, a log ends at
//! its last stable offset. Otherwise nothing will copy the records behind an open transaction, so they count too.
//!
//! In a compacted log, a record that differs only makes its key a *suspect*. A later record of that key clears it, if
//! both logs have that record or if it lies beyond the compared offsets. A second reading finds the last values of the
//! remaining suspects, because a tombstone that one log lacks matters only if that log still has a value.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use goatq_admin::Result;

use super::Pair;
use super::cleanup::{Cleanup, Tail};
use super::findings::{Findings, Tally};
use super::reader::{Entry, View};
use crate::compare::log::{Bound, Fetched, Isolation, Log};

/// The most suspects of one partition at a time. Each takes about 100 bytes. Further ones take further readings.
pub(super) const MAX_KEYS: usize = 1_000_000;
/// How often to read on to the new end of a growing log, whose cleaner may remove records ahead of the reader.
const MAX_CATCH_UPS: usize = 8;

const RETENTION: &str = "records that one side has deleted from the start of its log";
/// Compaction may have shrunk a log since `retention.bytes` deleted from it, so its size is no evidence either way.
const UNDECIDED: &str = "retention.bytes may have deleted them before a compaction; check whether you need those keys";
const REWRITTEN: &str = "keys that were written again after the compared offsets";
const KEYLESS: &str = "records without a key, which compaction removes";
const OPEN_TRANSACTION: &str = "records behind an open transaction";
const UNSERVED: &str = "offsets at which Kafka returns nothing";

pub(super) struct Rules<'a> {
    pub(super) source_compacts: bool,
    /// The copy's.
    pub(super) cleanup: Cleanup,
    pub(super) is_registry: bool,
    /// Whether a mirror is copying the partition.
    pub(super) is_following: bool,
    /// The source's last stable offset at a time whose records the mirror has copied since.
    pub(super) awaited_stable: i64,
    pub(super) now_ms: &'a dyn Fn() -> i64,
    pub(super) max_keys: usize,
    /// Takes the share of the offsets that a reading has passed.
    pub(super) progress: &'a dyn Fn(f64),
}

#[derive(Default)]
pub(super) struct Outcome {
    /// What each side has.
    pub(super) differences: Vec<Pair<Option<String>>>,
    pub(super) skipped: BTreeSet<&'static str>,
    /// The offsets that the mirror has yet to copy.
    pub(super) lag: i64,
}

/// A key's last record in one log. The default stands for none.
#[derive(Clone, Copy, Default)]
struct Last {
    offset: i64,
    /// The record's hash, which covers its offset, unless it is a tombstone.
    value: Option<u64>,
}

impl Last {
    fn update(&mut self, entry: Option<Entry>) {
        if let Some(entry) = entry.filter(|entry| entry.offset >= self.offset) {
            *self = Self { offset: entry.offset, value: (!entry.is_tombstone).then_some(entry.hash as u64) };
        }
    }

    fn value_offset(self) -> Option<i64> {
        self.value.and(Some(self.offset))
    }
}

#[derive(Default)]
struct Suspect {
    last: Pair<Last>,
    /// Whether it is the copy that lacks the key's latest value.
    is_lacking: bool,
}

/// By the hash of the key.
type Suspects = BTreeMap<u128, Suspect>;

struct Partition<'a, L> {
    source: View<'a, L>,
    copy: View<'a, L>,
    end: i64,
    rules: &'a Rules<'a>,
}

pub(super) async fn compare<L: Log>(logs: Pair<&L>, rules: &Rules<'_>) -> Result<Outcome> {
    let source = View::open(logs.source, rules.is_registry, !rules.is_following).await?;
    let copy = View::open(logs.copy, rules.is_registry, !rules.is_following).await?;
    let partition = Partition { end: source.end.min(copy.end), source, copy, rules };
    let mut findings = Findings::default();
    if rules.source_compacts || rules.cleanup.compacts {
        let mut next_key = Some(0);
        while let Some(first_key) = next_key {
            next_key = partition.compare_keys(first_key, &mut findings).await?;
        }
    } else {
        partition.merge(&mut |entry, found| partition.compare_record(entry, found, &mut findings)).await?;
    }
    partition.conclude(findings).await
}

/// A partition that the copy lacks counts as empty.
pub(super) async fn without_copy<L: Log>(log: &L, rules: &Rules<'_>) -> Result<Outcome> {
    let source = View::open(log, rules.is_registry, true).await?;
    let mut outcome = Outcome::default();
    if let Some(text) = count_from(&source, 0).await?.text("record") {
        outcome.differences.push(Pair { source: Some(text), copy: None });
    }
    check_served(&source, rules, &mut outcome).await?;
    Ok(outcome)
}

async fn count_from<L: Log>(view: &View<'_, L>, offset: i64) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut reader = view.read(offset..view.end);
    while let Some(entry) = reader.next().await? {
        tally.add(entry.offset);
    }
    Ok(tally)
}

/// Fails if the source has withheld records. A cleaner can leave no batch between the last record and the end offset,
/// but a broker also returns nothing while its object store is slow.
async fn check_served<L: Log>(source: &View<'_, L>, rules: &Rules<'_>, outcome: &mut Outcome) -> Result<()> {
    let Some((offset, error)) = source.stuck.get() else { return Ok(()) };
    let mut is_empty = rules.source_compacts && error.code.is_none();
    if is_empty && *offset < source.end - 1 {
        is_empty = match source.log.fetch(source.end - 1, Isolation::Uncommitted).await? {
            Fetched::Batches { batches, .. } => batches.iter().all(|batch| batch.header().base_offset >= source.end),
            Fetched::Deleted { .. } => true,
            Fetched::Stuck(error) => error.code.is_none(),
        };
    }
    if !is_empty {
        return Err(error.clone().about("Kafka"));
    }
    outcome.skipped.insert(UNSERVED);
    Ok(())
}

impl<L: Log> Partition<'_, L> {
    /// Visits each offset that has a record: with one of the records, and with what each log has there.
    async fn merge(&self, visit: &mut dyn FnMut(Entry, Pair<Option<Entry>>)) -> Result<()> {
        let start = self.source.start.get().min(self.copy.start.get());
        let mut readers = Pair { source: self.source.read(start..self.end), copy: self.copy.read(start..self.end) };
        let mut source = readers.source.next().await?;
        let mut copy = readers.copy.next().await?;
        while let Some(first) = source.into_iter().chain(copy).min_by_key(|entry| entry.offset) {
            let is_first = |entry: &Entry| entry.offset == first.offset;
            let found = Pair { source: source.filter(is_first), copy: copy.filter(is_first) };
            visit(first, found);
            (self.rules.progress)(first.offset.abs_diff(start) as f64 / self.end.abs_diff(start) as f64);
            if found.source.is_some() {
                source = readers.source.next().await?;
            }
            if found.copy.is_some() {
                copy = readers.copy.next().await?;
            }
        }
        Ok(())
    }

    /// Whatever the source has deleted is no loss, nor is what the copy has deleted after it had expired.
    fn is_retention(&self, entry: Entry, found: Pair<Option<Entry>>) -> bool {
        let has_expired = || self.rules.cleanup.has_expired(entry.timestamp, (self.rules.now_ms)());
        match found {
            Pair { source: None, .. } => entry.offset < self.source.start.get(),
            Pair { copy: None, .. } => entry.offset < self.copy.start.get() && has_expired(),
            _ => false,
        }
    }

    /// Returns whether a cleaner can explain what the logs have at an offset. It never raises a log's start, but
    /// retention may follow it.
    fn may_be_compaction(&self, entry: Entry, found: Pair<Option<Entry>>) -> bool {
        let cleanup = &self.rules.cleanup;
        match found {
            Pair { source: None, .. } => true,
            Pair { copy: None, .. } => {
                let age_ms = (self.rules.now_ms)().saturating_sub(entry.timestamp);
                let may_be_cleaned =
                    entry.key.is_some() && (!entry.is_tombstone || age_ms >= cleanup.delete_retention_ms);
                cleanup.compacts && (entry.offset >= self.copy.start.get() || (cleanup.deletes && may_be_cleaned))
            }
            _ => entry.key.is_some(),
        }
    }

    fn compare_record(&self, entry: Entry, found: Pair<Option<Entry>>, findings: &mut Findings) {
        if self.is_retention(entry, found) {
            findings.skipped.insert(RETENTION);
        } else if found.copy.is_none() && entry.offset < self.copy.start.get() {
            findings.deleted.add(entry.offset);
        } else if found.source != found.copy {
            findings.records.add(found.source.map(|it| it.offset), found.copy.map(|it| it.offset));
        }
    }

    /// Compares the keys from the hash `first_key` on, as far as their suspects fit. Returns the first that is left.
    async fn compare_keys(&self, first_key: u128, findings: &mut Findings) -> Result<Option<u128>> {
        let mut suspects = Suspects::new();
        let mut next_key = None;
        self.merge(&mut |entry, found| {
            if found.source == found.copy || self.is_retention(entry, found) || !self.may_be_compaction(entry, found) {
                // Only the first reading counts these.
                if first_key == 0 {
                    self.compare_record(entry, found, findings);
                }
                if let Some(key) = entry.key {
                    suspects.remove(&key);
                }
                return;
            }
            let Some(key) = entry.key else {
                findings.skipped.insert(KEYLESS);
                return;
            };
            if key < first_key || next_key.is_some_and(|next| key >= next) {
                return;
            }
            if found.copy.is_some_and(|copy| copy.key != entry.key) {
                return findings.last_values.add(Some(entry.offset), Some(entry.offset));
            }
            // Values wait for the second reading. A cleaner may remove a tombstone before that reading reaches it.
            let suspect = suspects.entry(key).or_default();
            suspect.is_lacking = found.source.is_some_and(|it| !it.is_tombstone);
            suspect.last.source.update(found.source.filter(|it| it.is_tombstone));
            suspect.last.copy.update(found.copy.filter(|it| it.is_tombstone));
            if suspects.len() > self.rules.max_keys {
                next_key = suspects.pop_last().map(|(key, _)| key);
            }
        })
        .await?;
        if self.stuck_copy().is_some() {
            return Ok(None);
        }
        self.clear_rewritten(&mut suspects, findings).await?;
        if !suspects.is_empty() {
            self.find_last_values(&mut suspects).await?;
            self.clear_rewritten(&mut suspects, findings).await?;
        }
        for Suspect { last, .. } in suspects.values() {
            match [last.source, last.copy].map(Last::value_offset) {
                [Some(offset), None] if offset < self.copy.start.get() => findings.deleted.add(offset),
                [source, copy] => findings.last_values.add(source, copy),
            }
        }
        Ok(next_key)
    }

    /// Keeps the suspects whose last values differ.
    async fn find_last_values(&self, suspects: &mut Suspects) -> Result<()> {
        self.merge(&mut |entry, found| {
            let Some(Suspect { last, .. }) = entry.key.and_then(|key| suspects.get_mut(&key)) else { return };
            if self.is_retention(entry, found) {
                *last = Pair::default();
            } else {
                last.source.update(found.source);
                last.copy.update(found.copy);
            }
        })
        .await?;
        suspects.retain(|_, Suspect { last, is_lacking }| {
            *is_lacking = last.source.value_offset().is_some_and(|offset| offset >= last.copy.offset);
            last.source.value != last.copy.value
        });
        Ok(())
    }

    /// Clears the keys that have a record beyond the compared offsets, since a cleaner may remove their earlier ones.
    /// The copy's cleaner knows only the records that the copy has got.
    async fn clear_rewritten(&self, suspects: &mut Suspects, findings: &mut Findings) -> Result<()> {
        if suspects.is_empty() {
            return Ok(());
        }
        let copied = self.copy.log.offset(Bound::LastStable).await?;
        for (view, known_to_copy) in [(&self.source, copied), (&self.copy, i64::MAX)] {
            let mut from = self.end;
            for _ in 0..MAX_CATCH_UPS {
                let end = if suspects.is_empty() { from } else { view.log.offset(Bound::LastStable).await? };
                if end <= from {
                    break;
                }
                let mut reader = view.read(from..end);
                while !suspects.is_empty()
                    && let Some(entry) = reader.next().await?
                {
                    if let Some(key) = entry.key
                        && suspects.get(&key).is_some_and(|it| !it.is_lacking || entry.offset < known_to_copy)
                    {
                        suspects.remove(&key);
                        findings.skipped.insert(REWRITTEN);
                    }
                }
                from = end;
            }
        }
        Ok(())
    }

    /// Returns whether retention explains the records up to `offset`, which the copy has deleted before they expired.
    async fn explains_deletion(&self, offset: i64) -> Result<bool> {
        // A mirror repeats the source's deletions, also of records that were read a moment ago.
        let source_has_deleted = async || Result::<_>::Ok(offset < self.source.log.offset(Bound::Start).await?);
        if source_has_deleted().await? {
            return Ok(true);
        }
        let Some(mut tail) = self.rules.cleanup.tail_after(offset) else { return Ok(false) };
        let mut in_source = tail;
        self.measure(&mut tail, offset).await?;
        if self.rules.cleanup.compacts && !tail.is_large() {
            // The source may still have what the copy's cleaner has removed since.
            in_source.read(self.source.log, offset..self.source.served(self.end)).await?;
        }
        // Such a deletion may also have shortened the tail while it was measured.
        Ok(tail.is_large() || in_source.is_large() || source_has_deleted().await?)
    }

    /// Counts the batches after `offset`: the source's up to the copy's start, and then the copy's.
    async fn measure(&self, tail: &mut Tail, offset: i64) -> Result<()> {
        let Self { source, copy, .. } = self;
        // Retention by time may have deleted the beginning of the tail.
        tail.read(source.log, offset..source.served(source.end.min(copy.start.get()))).await?;
        let mut from = copy.start.get();
        for _ in 0..MAX_CATCH_UPS {
            let end = copy.served(copy.log.offset(Bound::HighWatermark).await?);
            if tail.is_large() || end <= from {
                break;
            }
            tail.read(copy.log, from..end).await?;
            from = end;
        }
        Ok(())
    }

    /// Describes where the copy's consumers stick, unless the source's get no further.
    fn stuck_copy(&self) -> Option<String> {
        let (offset, error) = self.copy.stuck.get()?;
        let is_worse = self.source.stuck.get().is_none_or(|(in_source, _)| offset < in_source);
        is_worse.then(|| format!("consumers stick at offset {offset}: {error}"))
    }

    /// Accounts for the offsets that only one log has.
    async fn compare_ends(&self, outcome: &mut Outcome) -> Result<()> {
        let Self { source, copy, .. } = self;
        if copy.stable < source.stable {
            // A copy that has the source's markers must have ended the same transactions.
            let has_markers = copy.log.offset(Bound::HighWatermark).await? >= source.high_watermark;
            let stable = copy.log.offset(Bound::LastStable).await?;
            let due = if has_markers { source.stable } else { self.rules.awaited_stable };
            if stable < due {
                let text = format!("consumers stick at offset {stable}: a transaction is open");
                outcome.differences.push(Pair { source: None, copy: Some(text) });
                return Ok(());
            }
        }
        // Without the second look, any new record would pass for an open transaction.
        if source.stable < source.high_watermark && source.log.offset(Bound::LastStable).await? < source.high_watermark
        {
            outcome.skipped.insert(OPEN_TRANSACTION);
        }
        if self.rules.is_following {
            outcome.lag = source.end.saturating_sub(self.end);
            return Ok(());
        }
        outcome.differences.push(Pair {
            source: count_from(source, self.end).await?.text("later record"),
            copy: count_from(copy, self.end).await?.text("later record"),
        });
        Ok(())
    }

    async fn conclude(&self, findings: Findings) -> Result<Outcome> {
        let Findings { records, last_values, deleted, skipped } = findings;
        let mut outcome = Outcome { skipped, ..Outcome::default() };
        outcome.differences.extend(records.texts("record"));
        outcome.differences.extend(last_values.texts("last value"));
        if let Some(last) = deleted.last() {
            if self.explains_deletion(last).await? {
                outcome.skipped.insert(RETENTION);
            } else {
                let mut start = format!("the log starts at offset {}", self.copy.start.get());
                if self.rules.cleanup.compacts && self.rules.cleanup.tail_after(last).is_some() {
                    start = format!("{start}: {UNDECIDED}");
                }
                outcome.differences.push(Pair { source: deleted.text("record"), copy: Some(start) });
            }
        }
        self.compare_ends(&mut outcome).await?;
        outcome.differences.push(Pair { source: None, copy: self.stuck_copy() });
        outcome.differences.retain(|found| found.source.is_some() || found.copy.is_some());
        check_served(&self.source, self.rules, &mut outcome).await?;
        Ok(outcome)
    }
}
