//! The share partition state machine: record acquisition and delivery state for one group. Pure: time is passed in.
//!
//! Records from `start` onwards are tracked individually, stored as ranges. Each is available, acquired until a
//! deadline, or done. An acknowledgement takes effect once the share coordinator has persisted it; until then its
//! records are *acknowledging*. `start` advances past done records, which keeps the state small.

use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::ShareRules;
use goatq_coordinator::share::runs::{Run, Runs};
use goatq_coordinator::share::state::{Delivery, DeliveryState, ShareProgress, StateChange};

/// The state of a record for the group.
#[derive(Debug, Clone, PartialEq, Eq)]
enum RecordState {
    /// Any member may acquire the record.
    Available,
    /// A member holds the acquisition lock until the given time.
    Acquired { member: ByteString, until: Duration },
    /// The member has acknowledged the record, and the outcome is being persisted in the given save.
    Acknowledging { outcome: DeliveryState, save: u64, member: ByteString, until: Duration },
    /// The record will not be delivered again. [`DeliveryState::Available`] is represented as
    /// [`RecordState::Available`].
    Done(DeliveryState),
}

/// A record's state and delivery count.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Record {
    count: i16,
    state: RecordState,
}

const UNDELIVERED: Record = Record { count: 0, state: RecordState::Available };
/// The state of an offset without a deliverable record.
const GAP: Record = Record { count: 0, state: RecordState::Done(DeliveryState::Archived) };

impl Record {
    fn is_done(&self) -> bool {
        matches!(self.state, RecordState::Done(_))
    }

    /// Returns whether the record is done, or will be once the pending save succeeds.
    fn is_completing(&self) -> bool {
        self.is_done()
            || matches!(self.state, RecordState::Acknowledging { outcome, .. } if outcome != DeliveryState::Available)
    }

    /// Returns the state after the lock expires: available, or archived at the delivery limit.
    fn freed(count: i16, rules: &ShareRules) -> Self {
        let state = if count >= rules.max_deliveries {
            RecordState::Done(DeliveryState::Archived)
        } else {
            RecordState::Available
        };
        Self { count, state }
    }

    /// The state to persist, if any. A delivery in progress counts once it has ended.
    fn delivery(&self) -> Option<Delivery> {
        let (count, outcome) = match self.state {
            RecordState::Available => (self.count, DeliveryState::Available),
            RecordState::Acquired { .. } => (self.count - 1, DeliveryState::Available),
            RecordState::Acknowledging { outcome, .. } | RecordState::Done(outcome) => (self.count, outcome),
        };
        (count > 0 || outcome != DeliveryState::Available).then_some(Delivery { count, state: outcome })
    }
}

/// The offset range of a batch in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Batch {
    pub first: i64,
    pub last: i64,
    /// Whether the group may read the batch: it is neither a control batch nor part of an aborted transaction.
    pub is_readable: bool,
}

/// A member's request to acquire records.
#[derive(Debug, Clone)]
pub struct AcquireRequest<'a> {
    pub member: &'a ByteString,
    /// Maximum records. Unless `exact` is set, this may be exceeded to reach a batch boundary.
    pub records: i64,
    pub exact: bool,
    /// Approximate number of records per acquired range in the response.
    pub batch_size: i64,
    /// The offset at which the read started.
    pub from: i64,
    /// The batches that were read.
    pub found: &'a [Batch],
}

/// A range of acquired records and their delivery count.
pub type AcquiredRange = Run<i16>;

/// An acquisition lock that a queue takes over.
#[derive(Debug)]
pub(crate) struct HeldLock {
    pub(crate) member: ByteString,
    pub(crate) deliveries: i16,
    pub(crate) until: Duration,
}

/// A member's acknowledgement type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// Accept, release or reject the records.
    Resolve(DeliveryState),
    /// Extend the acquisition lock.
    Renew,
}

/// Why a set of acknowledgements was rejected as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcknowledgement {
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
    next_save_id: u64,
    saving: Option<u64>,
    /// The last `start` sent to the share coordinator.
    sent_start: i64,
    /// Whether there are unsaved changes.
    is_dirty: bool,
}

impl SharePartition {
    /// Estimates the memory of the records' states, in a tree whose nodes are half full.
    pub(crate) fn bytes(&self) -> usize {
        2 * self.records.len() * size_of::<Run<Record>>()
    }

    /// Restores the state stored by the share coordinator. A new group starts at `initial_offset`.
    pub(crate) fn new(stored: &ShareProgress, initial_offset: i64, leader_epoch: i32) -> Self {
        let start = if stored.start_offset < 0 { initial_offset } else { stored.start_offset };
        let end = stored.records.iter().last().map_or(start, |run| run.last + 1).max(start);
        let mut records = Runs::default();
        // Offsets missing from the stored state were delivered but never acknowledged.
        records.set(start, end - 1, UNDELIVERED);
        for run in stored.records.within(start, end - 1) {
            let state = if run.value.state == DeliveryState::Available {
                RecordState::Available
            } else {
                RecordState::Done(run.value.state)
            };
            records.set(run.first, run.last, Record { count: run.value.count, state });
        }
        let mut partition = Self {
            leader_epoch,
            state_epoch: stored.state_epoch,
            start,
            end,
            records,
            next_save_id: 0,
            saving: None,
            sent_start: stored.start_offset,
            // Persist the initial offset, so that a later leader does not compute a different one.
            is_dirty: stored.start_offset < 0,
        };
        partition.advance_start();
        partition
    }

    pub(crate) fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns the next offset to read, if records may be available.
    pub(crate) fn next_offset(&mut self, rules: &ShareRules, now: Duration) -> Option<i64> {
        self.expire(rules, now);
        let free = self.records.iter().find(|run| run.value.state == RecordState::Available).map(|run| run.first);
        free.or_else(|| (self.end - self.start < rules.max_records).then_some(self.end))
    }

    /// Returns when the next acquisition lock expires.
    pub(crate) fn next_expiry(&self) -> Option<Duration> {
        let until =
            |record: &Record| if let RecordState::Acquired { until, .. } = record.state { Some(until) } else { None };
        self.records.iter().filter_map(|run| until(run.value)).min()
    }

    /// Drops the state of records that deletion or truncation has removed from the log.
    pub(crate) fn clamp_to_log(&mut self, log_start: i64, log_end: i64) {
        if log_end < self.end {
            (self.start, self.end) = (self.start.min(log_end), log_end);
            self.records.remove_from(log_end);
        }
        if log_start > self.start {
            self.start = log_start;
            self.end = self.end.max(log_start);
            self.records.remove_below(log_start);
            self.advance_start();
        }
    }

    /// Acquires records for a member from the batches that were read.
    pub(crate) fn acquire(
        &mut self,
        request: &AcquireRequest<'_>,
        rules: &ShareRules,
        now: Duration,
    ) -> Vec<AcquiredRange> {
        self.expire(rules, now);
        self.track_batches(request, rules);
        let (Some(first), Some(last)) = (request.found.first(), request.found.last()) else { return Vec::new() };
        let free: Vec<Run<i16>> = self
            .records
            .within(first.first.max(self.start), last.last)
            .filter(|run| run.value.state == RecordState::Available)
            .map(|run| Run { first: run.first, last: run.last, value: run.value.count })
            .collect();
        // Frequently redelivered records may be poison messages. Deliver them in ever smaller groups, and individually
        // on the last attempt.
        let suspect_threshold = i16::midpoint(rules.max_deliveries, 1).max(2);
        let mut acquired = Vec::new();
        let mut remaining = request.records;
        for run in free {
            let is_suspect = run.value >= suspect_threshold;
            if remaining <= 0 || (is_suspect && !acquired.is_empty()) {
                break;
            }
            let length = run.last - run.first + 1;
            let limit = match run.value {
                count if count >= rules.max_deliveries - 1 && rules.max_deliveries > 2 => 1,
                count if is_suspect => (length >> (count - suspect_threshold + 1).min(62)).max(1),
                _ => length,
            };
            let mut last = run.first + limit.min(remaining) - 1;
            if !request.exact && !is_suspect && last < run.last {
                // Whole batches are cheaper to send and to acknowledge.
                let whole = request.found.iter().find(|batch| batch.last >= last).map_or(last, |batch| batch.last);
                last = whole.min(run.last);
            }
            debug_assert!(
                self.records.within(run.first, last).all(|run| run.value.state == RecordState::Available),
                "a locked or finished record is not delivered"
            );
            let state = RecordState::Acquired { member: request.member.clone(), until: now.saturating_add(rules.lock) };
            self.records.set(run.first, last, Record { count: run.value.saturating_add(1), state });
            remaining -= last - run.first + 1;
            acquired.push(Run { first: run.first, last, value: run.value.saturating_add(1) });
            if is_suspect {
                break;
            }
        }
        acquired.into_iter().flat_map(|run| split_at_batches(run, request)).collect()
    }

    /// Takes note of what is in the log, as far as the request needs it and the in-flight limit allows.
    fn track_batches(&mut self, request: &AcquireRequest<'_>, rules: &ShareRules) {
        let mut next = request.from;
        let mut available = 0;
        for batch in request.found {
            self.archive(next, batch.first - 1);
            next = batch.last.saturating_add(1);
            if !batch.is_readable {
                self.archive(batch.first, batch.last);
            } else if batch.last >= self.end {
                if available >= request.records || self.end - self.start >= rules.max_records {
                    return;
                }
                self.records.set(self.end.max(batch.first), batch.last, UNDELIVERED);
                self.end = next;
            }
            let free =
                self.records.within(batch.first, batch.last).filter(|run| run.value.state == RecordState::Available);
            available += free.map(|run| run.last - run.first + 1).sum::<i64>();
        }
    }

    /// Archives offsets that have no deliverable records.
    fn archive(&mut self, first: i64, last: i64) {
        let first = first.max(self.start);
        if last < first {
            return;
        }
        let gone =
            |record: &Record| (record.state == RecordState::Available).then_some(Record { count: record.count, ..GAP });
        self.records.change(first, last, gone);
        if last >= self.end {
            self.records.set(self.end, last, GAP);
            self.end = last + 1;
        }
        self.advance_start();
    }

    /// Applies a member's acknowledgements atomically. Returns the number of the save to wait for, if any.
    pub(crate) fn acknowledge(
        &mut self,
        member: &ByteString,
        acks: &[Run<AcknowledgeType>],
        rules: &ShareRules,
        now: Duration,
    ) -> Result<Option<u64>, InvalidAcknowledgement> {
        self.expire(rules, now);
        for run in acks {
            if run.last >= self.end {
                // As in Kafka, report `Beyond` only if some records are in flight.
                return Err(if self.start < self.end {
                    InvalidAcknowledgement::Beyond
                } else {
                    InvalidAcknowledgement::NotHeld
                });
            }
            if run.value == AcknowledgeType::Renew && !rules.renews {
                return Err(InvalidAcknowledgement::NoRenewal);
            }
            let is_held = |record: &Record| matches!(&record.state, RecordState::Acquired { member: holder, .. } if holder == member);
            // Ignore records that have since been deleted from the log.
            if !self.records.within(run.first.max(self.start), run.last).all(|run| is_held(run.value)) {
                return Err(InvalidAcknowledgement::NotHeld);
            }
        }
        let mut waits = false;
        for run in acks {
            let first = run.first.max(self.start);
            let save = self.next_save_id;
            let renewed = now.saturating_add(rules.lock);
            let apply_ack = |record: &Record| {
                let RecordState::Acquired { member, until } = record.state.clone() else { return None };
                let state = match run.value {
                    AcknowledgeType::Renew => RecordState::Acquired { member, until: renewed },
                    // The record was released at the delivery limit.
                    AcknowledgeType::Resolve(DeliveryState::Available) if record.count >= rules.max_deliveries => {
                        RecordState::Acknowledging { outcome: DeliveryState::Archived, save, member, until }
                    }
                    AcknowledgeType::Resolve(outcome) => RecordState::Acknowledging { outcome, save, member, until },
                };
                Some(Record { count: record.count, state })
            };
            self.records.change(first, run.last, apply_ack);
            waits |= run.value != AcknowledgeType::Renew && first <= run.last;
        }
        self.is_dirty |= waits;
        Ok(waits.then_some(self.next_save_id))
    }

    /// Releases the records of a member whose session ended, and returns whether it had any. The deliveries count, so a
    /// record that crashes every consumer reaches the delivery limit.
    pub(crate) fn release(&mut self, member: &ByteString, rules: &ShareRules) -> bool {
        self.unlock(
            rules,
            |record| matches!(&record.state, RecordState::Acquired { member: holder, .. } if holder == member),
        )
    }

    /// Releases the records whose acquisition locks have expired.
    fn expire(&mut self, rules: &ShareRules, now: Duration) {
        self.unlock(rules, |record| matches!(record.state, RecordState::Acquired { until, .. } if until <= now));
    }

    /// Makes the selected records available, or archives them at the delivery limit. Returns whether there were any.
    fn unlock(&mut self, rules: &ShareRules, is_expired: impl Fn(&Record) -> bool) -> bool {
        let expired: Vec<Run<Record>> = self
            .records
            .iter()
            .filter(|run| is_expired(run.value))
            .map(|run| Run { first: run.first, last: run.last, value: Record::freed(run.value.count, rules) })
            .collect();
        if expired.is_empty() {
            return false;
        }
        for run in expired {
            self.records.set(run.first, run.last, run.value);
        }
        self.is_dirty = true;
        self.advance_start();
        true
    }

    /// Counts the records whose acquisition locks have not expired.
    pub(crate) fn in_flight(&self, now: Duration) -> i64 {
        let held = self
            .records
            .iter()
            .filter(|run| matches!(run.value.state, RecordState::Acquired { until, .. } if until > now));
        held.map(|run| run.last - run.first + 1).sum()
    }

    /// Returns the acquisition locks, in offset order.
    pub(crate) fn locks(&self) -> Vec<Run<HeldLock>> {
        let locks = self.records.iter().filter_map(|run| {
            let RecordState::Acquired { member, until } = run.value.state.clone() else { return None };
            let value = HeldLock { member, deliveries: run.value.count, until };
            Some(Run { first: run.first, last: run.last, value })
        });
        locks.collect()
    }

    /// Whether a save awaits [`Self::on_saved`].
    pub(crate) fn is_saving(&self) -> bool {
        self.saving.is_some()
    }

    /// Returns the number and contents of the next save. One save is in flight at a time, and changes made meanwhile go
    /// into the next. Each save carries the full state, so a failed one loses nothing.
    pub(crate) fn next_save(&mut self) -> Option<(u64, StateChange)> {
        if self.saving.is_some() || !self.is_dirty {
            return None;
        }
        let save = self.next_save_id;
        // The saved start offset already skips the records that this save completes.
        let ending = self.records.iter().take_while(|run| run.value.is_completing()).last();
        let start_offset = ending.map_or(self.start, |run| run.last + 1);
        let after_start = || self.records.iter().filter(|run| run.first >= start_offset);
        let done: i64 = after_start().filter(|run| run.value.is_completing()).map(|run| run.last - run.first + 1).sum();
        let records = after_start()
            .filter_map(|run| Some(Run { first: run.first, last: run.last, value: run.value.delivery()? }))
            .collect();
        (self.saving, self.is_dirty, self.sent_start) = (Some(save), false, start_offset);
        self.next_save_id += 1;
        let change = StateChange {
            state_epoch: self.state_epoch,
            leader_epoch: self.leader_epoch,
            start_offset,
            delivery_complete_count: i32::try_from(done).unwrap_or(i32::MAX),
            records,
        };
        Some((save, change))
    }

    /// Handles the result of a save. On failure, its records revert to acquired.
    pub(crate) fn on_saved(&mut self, save: u64, is_saved: bool, rules: &ShareRules, now: Duration) {
        debug_assert_eq!(self.saving, Some(save), "a share partition has one write at a time");
        self.saving = None;
        self.is_dirty |= !is_saved;
        if self.start >= self.end {
            return;
        }
        let resolve = |record: &Record| match &record.state {
            RecordState::Acknowledging { outcome, save: save_id, member, until } if *save_id == save => {
                let state = match (is_saved, outcome) {
                    (true, DeliveryState::Available) => RecordState::Available,
                    (true, outcome) => RecordState::Done(*outcome),
                    (false, _) => RecordState::Acquired { member: member.clone(), until: *until },
                };
                Some(Record { count: record.count, state })
            }
            _ => None,
        };
        self.records.change(self.start, self.end - 1, resolve);
        self.advance_start();
        self.expire(rules, now);
    }

    fn advance_start(&mut self) {
        let passed = self.records.iter().take_while(|run| run.value.is_done()).last().map(|run| run.last + 1);
        if let Some(start) = passed {
            debug_assert!((self.start..=self.end).contains(&start), "the start offset passes only tracked records");
            self.start = start;
            // Also persist a start offset that only skipped undeliverable records, or the group would appear to lag.
            self.is_dirty |= start > self.sent_start;
            self.records.remove_below(start);
        }
    }
}

/// Splits an acquired range at batch boundaries into parts of about the requested batch size.
fn split_at_batches(run: AcquiredRange, request: &AcquireRequest<'_>) -> Vec<AcquiredRange> {
    let mut parts = Vec::new();
    let mut first = run.first;
    for batch in
        request.found.iter().filter(|batch| !request.exact && batch.first > run.first && batch.first <= run.last)
    {
        if batch.first - first >= request.batch_size.max(1) {
            parts.push(Run { first, last: batch.first - 1, value: run.value });
            first = batch.first;
        }
    }
    parts.push(Run { first, last: run.last, value: run.value });
    parts
}
