//! Reads both logs of a partition side by side, up to the lower of their last stable offsets.
//!
//! In a compacted log, a record that differs only makes its key a *suspect*. A later record of that key clears it, if
//! both logs have that record or if it lies beyond the compared offsets. A second reading finds the last values of the
//! remaining suspects, because a tombstone that one log lacks matters only if that log still has a value.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::Pair;
use super::reader::{Entry, View};
use crate::backup::compare::log::{Bound, Log};
use crate::{Result, count};

/// The most suspects of one partition at a time. Each takes about 100 bytes. Further ones take further readings.
pub(super) const MAX_KEYS: usize = 1_000_000;
/// How often to read on to the new end of a growing log, whose cleaner may remove records ahead of the reader.
const MAX_CATCH_UPS: usize = 8;

const RETENTION: &str = "records that one side has deleted from the start of its log";
const REWRITTEN: &str = "keys that were written again after the compared offsets";
const OPEN_TRANSACTION: &str = "records behind an open transaction";
const UNSERVED: &str = "offsets at which Kafka returns nothing";

pub(super) struct Rules<'a> {
    pub(super) is_compacted: bool,
    pub(super) is_registry: bool,
    /// Whether a mirror is copying the partition.
    pub(super) is_following: bool,
    /// Whether the copy's retention may have deleted a record with this timestamp.
    pub(super) may_expire: &'a dyn Fn(i64) -> bool,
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

/// Counts records, and keeps their lowest and highest offset.
#[derive(Default)]
struct Tally {
    records: u64,
    first: i64,
    last: i64,
}

impl Tally {
    fn add(&mut self, offset: i64) {
        self.first = if self.records == 0 { offset } else { self.first.min(offset) };
        self.last = self.last.max(offset);
        self.records += 1;
    }

    fn text(&self, noun: &str) -> Option<String> {
        match self.records {
            0 => None,
            1 => Some(format!("1 {noun} at offset {}", self.first)),
            records => Some(format!("{} at offsets {} to {}", count(records, noun), self.first, self.last)),
        }
    }
}

#[derive(Default)]
struct Findings {
    only: Pair<Tally>,
    changed: Pair<Tally>,
    /// The source's records before the copy's start.
    deleted: Tally,
    skipped: BTreeSet<&'static str>,
}

impl Findings {
    fn add(&mut self, source: Option<i64>, copy: Option<i64>) {
        let tallies = if source.is_some() && copy.is_some() { &mut self.changed } else { &mut self.only };
        source.into_iter().for_each(|offset| tallies.source.add(offset));
        copy.into_iter().for_each(|offset| tallies.copy.add(offset));
    }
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

/// By the hash of the key.
type Suspects = BTreeMap<u128, Pair<Last>>;

struct Partition<'a, L> {
    source: View<'a, L>,
    copy: View<'a, L>,
    end: i64,
    rules: &'a Rules<'a>,
}

pub(super) async fn compare<L: Log>(logs: Pair<&L>, rules: &Rules<'_>) -> Result<Outcome> {
    let source = View::open(logs.source, rules.is_registry).await?;
    let copy = View::open(logs.copy, rules.is_registry).await?;
    let partition = Partition { end: source.end.min(copy.end), source, copy, rules };
    let mut findings = Findings::default();
    if rules.is_compacted {
        let mut next_key = Some(0);
        while let Some(first_key) = next_key {
            next_key = partition.compare_keys(first_key, &mut findings).await?;
        }
    } else {
        partition.compare_all(&mut findings).await?;
    }
    partition.conclude(findings).await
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

    /// Whatever the source has deleted is no loss. What the copy has deleted must have expired.
    fn is_retention(&self, entry: Entry, found: Pair<Option<Entry>>) -> bool {
        match found {
            Pair { source: None, .. } => entry.offset < self.source.start.get(),
            Pair { copy: None, .. } => entry.offset < self.copy.start.get() && (self.rules.may_expire)(entry.timestamp),
            _ => false,
        }
    }

    async fn compare_all(&self, findings: &mut Findings) -> Result<()> {
        self.merge(&mut |entry, found| {
            if self.is_retention(entry, found) {
                findings.skipped.insert(RETENTION);
            } else if found.copy.is_none() && entry.offset < self.copy.start.get() {
                findings.deleted.add(entry.offset);
            } else if found.source != found.copy {
                findings.add(found.source.map(|it| it.offset), found.copy.map(|it| it.offset));
            }
        })
        .await
    }

    /// Compares the keys from the hash `first_key` on, as far as their suspects fit. Returns the first that is left.
    async fn compare_keys(&self, first_key: u128, findings: &mut Findings) -> Result<Option<u128>> {
        let mut suspects = Suspects::new();
        let mut next_key = None;
        self.merge(&mut |entry, found| {
            // Cleaners drop records without a key.
            let is_wanted = |key: &u128| *key >= first_key && next_key.is_none_or(|next| *key < next);
            let Some(key) = entry.key.filter(is_wanted) else { return };
            let is_retention = self.is_retention(entry, found);
            if is_retention || found.source == found.copy {
                findings.skipped.extend(is_retention.then_some(RETENTION));
                suspects.remove(&key);
                return;
            }
            if found.copy.is_some_and(|copy| copy.key != entry.key) {
                return findings.add(Some(entry.offset), Some(entry.offset));
            }
            // Values wait for the second reading. A cleaner may remove a tombstone before that reading reaches it.
            let last = suspects.entry(key).or_default();
            last.source.update(found.source.filter(|it| it.is_tombstone));
            last.copy.update(found.copy.filter(|it| it.is_tombstone));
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
            suspects.retain(|_, last| last.source.value != last.copy.value);
            self.clear_rewritten(&mut suspects, findings).await?;
        }
        suspects.values().for_each(|last| findings.add(last.source.value_offset(), last.copy.value_offset()));
        Ok(next_key)
    }

    async fn find_last_values(&self, suspects: &mut Suspects) -> Result<()> {
        self.merge(&mut |entry, found| {
            let Some(last) = entry.key.and_then(|key| suspects.get_mut(&key)) else { return };
            if self.is_retention(entry, found) {
                *last = Pair::default();
            } else {
                last.source.update(found.source);
                last.copy.update(found.copy);
            }
        })
        .await
    }

    /// Clears the keys that have a record beyond the compared offsets, since a cleaner may remove their earlier ones.
    async fn clear_rewritten(&self, suspects: &mut Suspects, findings: &mut Findings) -> Result<()> {
        for view in [&self.source, &self.copy] {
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
                    if entry.key.and_then(|key| suspects.remove(&key)).is_some() {
                        findings.skipped.insert(REWRITTEN);
                    }
                }
                from = end;
            }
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
        // A copy that has all of the source's markers must have ended the same transactions.
        if copy.end < source.end && copy.log.offset(Bound::HighWatermark).await? >= source.high_watermark {
            let stable = copy.log.offset(Bound::LastStable).await?;
            if stable < source.end {
                let text = format!("consumers stick at offset {stable}: a transaction is open");
                outcome.differences.push(Pair { source: None, copy: Some(text) });
                return Ok(());
            }
        }
        // Without the second look, any new record would pass for an open transaction.
        if source.end < source.high_watermark && source.log.offset(Bound::LastStable).await? < source.high_watermark {
            outcome.skipped.insert(OPEN_TRANSACTION);
        }
        if self.rules.is_following {
            outcome.lag = source.end.saturating_sub(self.end);
            return Ok(());
        }
        let later = async |view: &View<'_, L>, from| {
            let mut tally = Tally::default();
            let mut reader = view.read(from..view.end);
            while let Some(entry) = reader.next().await? {
                tally.add(entry.offset);
            }
            Result::<_>::Ok(tally.text("later record"))
        };
        let found = Pair { source: later(source, self.end).await?, copy: later(copy, source.high_watermark).await? };
        outcome.differences.push(found);
        Ok(())
    }

    async fn conclude(&self, findings: Findings) -> Result<Outcome> {
        let Findings { only, changed, deleted, skipped } = findings;
        let noun = if self.rules.is_compacted { "last value" } else { "record" };
        let mut outcome = Outcome { skipped, ..Outcome::default() };
        outcome.differences.extend([
            Pair { source: only.source.text(noun), copy: None },
            Pair { source: None, copy: only.copy.text(noun) },
            Pair { source: changed.source.text(noun), copy: changed.copy.text(&format!("different {noun}")) },
        ]);
        // A mirror repeats the source's deletions, also of records that were read a moment ago.
        if deleted.records > 0 && deleted.last >= self.source.log.offset(Bound::Start).await? {
            let start = format!("the log starts at offset {}", self.copy.start.get());
            outcome.differences.push(Pair { source: deleted.text(noun), copy: Some(start) });
        } else if deleted.records > 0 {
            outcome.skipped.insert(RETENTION);
        }
        self.compare_ends(&mut outcome).await?;
        outcome.differences.push(Pair { source: None, copy: self.stuck_copy() });
        outcome.differences.retain(|found| found.source.is_some() || found.copy.is_some());
        match self.source.stuck.get() {
            Some((_, error)) if error.code.is_some() => return Err(error.clone().about("Kafka")),
            // A cleaner can leave no batch between the last record and the end offset.
            Some(_) => _ = outcome.skipped.insert(UNSERVED),
            None => {}
        }
        Ok(outcome)
    }
}
