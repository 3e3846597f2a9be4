//! The share partition state machine: record acquisition and delivery state for one group. Pure: time is passed in.
//!
//! Records from `start` onwards are tracked individually, stored as ranges. Each is available, acquired until a
//! deadline, or done. An acknowledgement takes effect once the share coordinator has persisted it; until then its
//! records are *acknowledging*. `start` advances past done records, which keeps the state small.

use std::time::Duration;

use bytestring::ByteString;

use super::runs::{Run, Runs};
use crate::config::group::ShareRules;
use crate::coordinator::share::state::{Delivery, Fate, Standing, StateChange};

/// The state of a record for the group.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Hold {
    /// Any member may acquire the record.
    Free,
    /// A member holds the acquisition lock until the given time.
    Taken { member: ByteString, until: Duration },
    /// The member has acknowledged the record, and the outcome is being persisted in the given save.
    Settling { fate: Fate, save: u64, member: ByteString, until: Duration },
    /// The record will not be delivered again. [`Fate::Available`] is represented as [`Hold::Free`].
    Done(Fate),
}

/// A record's state and delivery count.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    count: i16,
    hold: Hold,
}

const UNTOUCHED: Record = Record { count: 0, hold: Hold::Free };
/// The state of an offset without a deliverable record.
const NOTHING: Record = Record { count: 0, hold: Hold::Done(Fate::Archived) };

impl Record {
    fn is_done(&self) -> bool {
        matches!(self.hold, Hold::Done(_))
    }

    /// Returns whether the record is done, or will be once the pending save succeeds.
    fn is_ending(&self) -> bool {
        self.is_done() || matches!(self.hold, Hold::Settling { fate, .. } if fate != Fate::Available)
    }

    /// Returns the state after the lock expires: available, or archived at the delivery limit.
    fn freed(count: i16, rules: &ShareRules) -> Self {
        let hold = if count >= rules.max_deliveries { Hold::Done(Fate::Archived) } else { Hold::Free };
        Self { count, hold }
    }

    /// The state to persist, if any. A delivery in progress counts once it has ended.
    fn delivery(&self) -> Option<Delivery> {
        let (count, fate) = match self.hold {
            Hold::Free => (self.count, Fate::Available),
            Hold::Taken { .. } => (self.count - 1, Fate::Available),
            Hold::Settling { fate, .. } | Hold::Done(fate) => (self.count, fate),
        };
        (count > 0 || fate != Fate::Available).then_some(Delivery { count, fate })
    }
}

/// The offset range of a batch in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// Whether the group may read the batch: it is neither a control batch nor part of an aborted transaction.
    pub(crate) is_readable: bool,
}

/// A member's request to acquire records.
#[derive(Debug, Clone)]
pub(crate) struct Wish<'a> {
    pub(crate) member: &'a ByteString,
    /// Maximum records. Unless `exact` is set, this may be exceeded to reach a batch boundary.
    pub(crate) records: i64,
    pub(crate) exact: bool,
    /// Approximate number of records per acquired range in the response.
    pub(crate) batch_size: i64,
    /// The offset at which the read started.
    pub(crate) from: i64,
    /// The batches that were read.
    pub(crate) found: &'a [Batch],
}

/// A range of acquired records and their delivery count.
pub(crate) type Got = Run<i16>;

/// A member's acknowledgement type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Accept, release or reject the records.
    Settle(Fate),
    /// Extend the acquisition lock.
    Renew,
}

/// Why a set of acknowledgements was rejected as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum VerdictError {
    /// The member does not hold the acquisition lock on one of the records.
    #[error("One of the records is not currently acquired by this member.")]
    NotHeld,
    /// One of the records has not been delivered yet.
    #[error("One of the records has not been delivered to any member.")]
    Beyond,
    /// The group config does not allow renewal.
    #[error("Renewing acquisition locks is not enabled for this group.")]
    NoRenewal,
}

/// The delivery state of one partition for one share group.
#[derive(Debug)]
pub(crate) struct SharePartition {
    leader_epoch: i32,
    state_epoch: i32,
    /// The share-partition start offset: the first record that is not done.
    start: i64,
    /// The offset after the last tracked record. `records` covers every offset from `start` to `end`.
    end: i64,
    records: Runs<Record>,
    /// The number of the next save, which collects new changes, and of the save in flight.
    gathering: u64,
    saving: Option<u64>,
    /// The last `start` sent to the share coordinator.
    told_start: i64,
    /// Whether there are unsaved changes.
    is_due: bool,
}

impl SharePartition {
    /// Restores the state stored by the share coordinator. A new group starts at `initial_offset`.
    pub(crate) fn new(known: &Standing, begin: i64, leader_epoch: i32) -> Self {
        let start = if known.start_offset < 0 { begin } else { known.start_offset };
        let end = known.records.iter().last().map_or(start, |run| run.last + 1).max(start);
        let mut records = Runs::default();
        // Offsets missing from the stored state were delivered but never acknowledged.
        records.set(start, end - 1, UNTOUCHED);
        for run in known.records.within(start, end - 1) {
            let hold = if run.value.fate == Fate::Available { Hold::Free } else { Hold::Done(run.value.fate) };
            records.set(run.first, run.last, Record { count: run.value.count, hold });
        }
        let mut partition = Self {
            leader_epoch,
            state_epoch: known.state_epoch,
            start,
            end,
            records,
            gathering: 0,
            saving: None,
            told_start: known.start_offset,
            // Persist the initial offset, so that a later leader does not compute a different one.
            is_due: known.start_offset < 0,
        };
        partition.pass_done();
        partition
    }

    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns the next offset to read, if records may be available.
    pub(crate) fn next_offset(&mut self, rules: &ShareRules, now: Duration) -> Option<i64> {
        self.expire(rules, now);
        let free = self.records.iter().find(|run| run.value.hold == Hold::Free).map(|run| run.first);
        free.or_else(|| (self.end - self.start < rules.max_records).then_some(self.end))
    }

    /// Returns when the next acquisition lock expires.
    pub(crate) fn next_expiry(&self) -> Option<Duration> {
        let until = |record: &Record| if let Hold::Taken { until, .. } = record.hold { Some(until) } else { None };
        self.records.iter().filter_map(|run| until(run.value)).min()
    }

    /// Drops the state of records that deletion or truncation has removed from the log.
    pub(crate) fn fit(&mut self, log_start: i64, log_end: i64) {
        if log_end < self.end {
            (self.start, self.end) = (self.start.min(log_end), log_end);
            self.records.forget_from(log_end);
        }
        if log_start > self.start {
            self.start = log_start;
            self.end = self.end.max(log_start);
            self.records.forget_below(log_start);
            self.pass_done();
        }
    }

    /// Acquires records for a member from the batches that were read.
    pub(crate) fn take(&mut self, wish: &Wish<'_>, rules: &ShareRules, now: Duration) -> Vec<Got> {
        self.expire(rules, now);
        self.learn(wish, rules);
        let (Some(first), Some(last)) = (wish.found.first(), wish.found.last()) else { return Vec::new() };
        let free: Vec<Run<i16>> = self
            .records
            .within(first.first.max(self.start), last.last)
            .filter(|run| run.value.hold == Hold::Free)
            .map(|run| Run { first: run.first, last: run.last, value: run.value.count })
            .collect();
        // Frequently redelivered records may be poison messages. Deliver them in ever smaller groups, and individually
        // on the last attempt.
        let often = i16::midpoint(rules.max_deliveries, 1).max(2);
        let (mut got, mut left) = (Vec::new(), wish.records);
        for run in free {
            let is_suspect = run.value >= often;
            if left <= 0 || (is_suspect && !got.is_empty()) {
                break;
            }
            let length = run.last - run.first + 1;
            let most = match run.value {
                count if count >= rules.max_deliveries - 1 && rules.max_deliveries > 2 => 1,
                count if is_suspect => (length >> (count - often + 1).min(62)).max(1),
                _ => length,
            };
            let mut last = run.first + most.min(left) - 1;
            if !wish.exact && !is_suspect && last < run.last {
                // Whole batches are cheaper to send and to acknowledge.
                let whole = wish.found.iter().find(|batch| batch.last >= last).map_or(last, |batch| batch.last);
                last = whole.min(run.last);
            }
            let hold = Hold::Taken { member: wish.member.clone(), until: now.saturating_add(rules.lock) };
            self.records.set(run.first, last, Record { count: run.value.saturating_add(1), hold });
            left -= last - run.first + 1;
            got.push(Run { first: run.first, last, value: run.value.saturating_add(1) });
            if is_suspect {
                break;
            }
        }
        got.into_iter().flat_map(|run| cut(run, wish)).collect()
    }

    /// Takes note of what is in the log, as far as the request needs it and the in-flight limit allows.
    fn learn(&mut self, wish: &Wish<'_>, rules: &ShareRules) {
        let (mut next, mut available) = (wish.from, 0);
        for batch in wish.found {
            self.archive(next, batch.first - 1);
            next = batch.last.saturating_add(1);
            if !batch.is_readable {
                self.archive(batch.first, batch.last);
            } else if batch.last >= self.end {
                if available >= wish.records || self.end - self.start >= rules.max_records {
                    return;
                }
                self.records.set(self.end.max(batch.first), batch.last, UNTOUCHED);
                self.end = next;
            }
            let free = self.records.within(batch.first, batch.last).filter(|run| run.value.hold == Hold::Free);
            available += free.map(|run| run.last - run.first + 1).sum::<i64>();
        }
    }

    /// Archives offsets that have no deliverable records.
    fn archive(&mut self, first: i64, last: i64) {
        let first = first.max(self.start);
        if last < first {
            return;
        }
        let gone = |record: &Record| (record.hold == Hold::Free).then_some(Record { count: record.count, ..NOTHING });
        self.records.change(first, last, gone);
        if last >= self.end {
            self.records.set(self.end, last, NOTHING);
            self.end = last + 1;
        }
        self.pass_done();
    }

    /// Applies a member's acknowledgements atomically. Returns the number of the save to wait for, if any.
    pub(crate) fn settle(
        &mut self,
        member: &ByteString,
        verdicts: &[Run<Verdict>],
        rules: &ShareRules,
        now: Duration,
    ) -> Result<Option<u64>, VerdictError> {
        self.expire(rules, now);
        for run in verdicts {
            if run.last >= self.end {
                // As in Kafka, report `Beyond` only if some records are in flight.
                return Err(if self.start < self.end { VerdictError::Beyond } else { VerdictError::NotHeld });
            }
            if run.value == Verdict::Renew && !rules.renews {
                return Err(VerdictError::NoRenewal);
            }
            let is_held =
                |record: &Record| matches!(&record.hold, Hold::Taken { member: holder, .. } if holder == member);
            // Ignore records that have since been deleted from the log.
            if !self.records.within(run.first.max(self.start), run.last).all(|run| is_held(run.value)) {
                return Err(VerdictError::NotHeld);
            }
        }
        let mut waits = false;
        for run in verdicts {
            let (first, save, renewed) = (run.first.max(self.start), self.gathering, now.saturating_add(rules.lock));
            let verdict = |record: &Record| {
                let Hold::Taken { member, until } = record.hold.clone() else { return None };
                let hold = match run.value {
                    Verdict::Renew => Hold::Taken { member, until: renewed },
                    // The record was released at the delivery limit.
                    Verdict::Settle(Fate::Available) if record.count >= rules.max_deliveries => {
                        Hold::Settling { fate: Fate::Archived, save, member, until }
                    }
                    Verdict::Settle(fate) => Hold::Settling { fate, save, member, until },
                };
                Some(Record { count: record.count, hold })
            };
            self.records.change(first, run.last, verdict);
            waits |= run.value != Verdict::Renew && first <= run.last;
        }
        self.is_due |= waits;
        Ok(waits.then_some(self.gathering))
    }

    /// Releases the records of a member whose session ended, and returns whether it had any. The deliveries count, so a
    /// record that crashes every consumer reaches the delivery limit.
    pub(crate) fn release(&mut self, member: &ByteString, rules: &ShareRules) -> bool {
        self.unlock(rules, |record| matches!(&record.hold, Hold::Taken { member: holder, .. } if holder == member))
    }

    /// Releases the records whose acquisition locks have expired.
    fn expire(&mut self, rules: &ShareRules, now: Duration) {
        self.unlock(rules, |record| matches!(record.hold, Hold::Taken { until, .. } if until <= now));
    }

    /// Makes the selected records available, or archives them at the delivery limit. Returns whether there were any.
    fn unlock(&mut self, rules: &ShareRules, is_over: impl Fn(&Record) -> bool) -> bool {
        let over: Vec<Run<Record>> = self
            .records
            .iter()
            .filter(|run| is_over(run.value))
            .map(|run| Run { first: run.first, last: run.last, value: Record::freed(run.value.count, rules) })
            .collect();
        if over.is_empty() {
            return false;
        }
        for run in over {
            self.records.set(run.first, run.last, run.value);
        }
        self.is_due = true;
        self.pass_done();
        true
    }

    /// Whether a save awaits [`Self::on_saved`].
    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Returns the number and contents of the next save. One save is in flight at a time, and changes made meanwhile go
    /// into the next. Each save carries the full state, so a failed one loses nothing.
    pub(crate) fn next_save(&mut self) -> Option<(u64, StateChange)> {
        if self.saving.is_some() || !self.is_due {
            return None;
        }
        let save = self.gathering;
        // The saved start offset already skips the records that this save completes.
        let ending = self.records.iter().take_while(|run| run.value.is_ending()).last();
        let start_offset = ending.map_or(self.start, |run| run.last + 1);
        let behind = || self.records.iter().filter(|run| run.first >= start_offset);
        let done: i64 = behind().filter(|run| run.value.is_ending()).map(|run| run.last - run.first + 1).sum();
        let records = behind()
            .filter_map(|run| Some(Run { first: run.first, last: run.last, value: run.value.delivery()? }))
            .collect();
        (self.saving, self.is_due, self.told_start) = (Some(save), false, start_offset);
        self.gathering += 1;
        let change = StateChange {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset,
            done: i32::try_from(done).unwrap_or(i32::MAX),
            records,
        };
        Some((save, change))
    }

    /// Handles the result of a save. On failure, its records revert to acquired.
    pub(crate) fn on_saved(&mut self, save: u64, is_saved: bool, rules: &ShareRules, now: Duration) {
        self.saving = None;
        self.is_due |= !is_saved;
        if self.start >= self.end {
            return;
        }
        let outcome = |record: &Record| match &record.hold {
            Hold::Settling { fate, save: of, member, until } if *of == save => {
                let hold = match (is_saved, fate) {
                    (true, Fate::Available) => Hold::Free,
                    (true, fate) => Hold::Done(*fate),
                    (false, _) => Hold::Taken { member: member.clone(), until: *until },
                };
                Some(Record { count: record.count, hold })
            }
            _ => None,
        };
        self.records.change(self.start, self.end - 1, outcome);
        self.pass_done();
        self.expire(rules, now);
    }

    fn pass_done(&mut self) {
        let passed = self.records.iter().take_while(|run| run.value.is_done()).last().map(|run| run.last + 1);
        if let Some(start) = passed {
            self.start = start;
            // Also persist a start offset that only skipped undeliverable records, or the group would appear to lag.
            self.is_due |= start > self.told_start;
            self.records.forget_below(start);
        }
    }
}

/// Splits an acquired range at batch boundaries into parts of about the requested batch size.
fn cut(run: Got, wish: &Wish<'_>) -> Vec<Got> {
    let mut parts = Vec::new();
    let mut first = run.first;
    for batch in wish.found.iter().filter(|batch| !wish.exact && batch.first > run.first && batch.first <= run.last) {
        if batch.first - first >= wish.batch_size.max(1) {
            parts.push(Run { first, last: batch.first - 1, value: run.value });
            first = batch.first;
        }
    }
    parts.push(Run { first, last: run.last, value: run.value });
    parts
}
