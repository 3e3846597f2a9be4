//! Judges what `read_committed` readers get by what the producer was told. No marker needs to survive for that.
//!
//! A delivered record is committed, and at its acknowledged offset. A committed record is left out only by a rule.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use goatq_traffic::history::{TxnOutcome, Value};

/// A record that was sent once, and what became of it.
#[derive(Debug)]
struct SentRecord {
    key: u8,
    /// `None` until the producer asks to end the transaction.
    outcome: Option<TxnOutcome>,
    /// The offset at which it was acknowledged or delivered.
    offset: Option<i64>,
    /// The last kind of reader that got it.
    reader: Option<Reader>,
    has_reached_group: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    Consumer { node: i32 },
    ShareGroup { node: i32 },
}

/// What removes records, besides DeleteRecords.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cleanup {
    Retention,
    RetentionAndCompaction,
    /// Retention removes only finished jobs, also from the middle of the log.
    Queue,
}

/// The history of one partition, from its creation to its deletion.
#[derive(Debug)]
pub(crate) struct Deliveries {
    cleanup: Cleanup,
    records: BTreeMap<Value, SentRecord>,
    /// The offsets that some consumer has passed without getting a record.
    skipped: BTreeSet<i64>,
    /// The highest DeleteRecords offset requested.
    pub(crate) trimmed: i64,
    /// The highest log start offset that a node has reported.
    pub(crate) log_start: i64,
    /// The offset after the last acknowledged record.
    pub(crate) end: i64,
}

impl Deliveries {
    pub(crate) fn new(cleanup: Cleanup) -> Self {
        Self { cleanup, records: BTreeMap::new(), skipped: BTreeSet::new(), trimmed: 0, log_start: 0, end: 0 }
    }

    pub(crate) fn on_send(&mut self, value: Value, key: u8, is_transactional: bool) {
        let outcome = (!is_transactional).then_some(TxnOutcome::InDoubt);
        self.records.insert(value, SentRecord { key, outcome, offset: None, reader: None, has_reached_group: false });
    }

    pub(crate) fn on_acknowledgement(&mut self, values: &[Value], base_offset: i64) -> Result<(), String> {
        self.end = self.end.max(base_offset + values.len() as i64);
        values.iter().zip(base_offset..).try_for_each(|(value, offset)| self.place(*value, offset).map(drop))
    }

    pub(crate) fn on_outcome(&mut self, values: &[Value], outcome: TxnOutcome) -> Result<(), String> {
        for value in values {
            self.records.entry(*value).and_modify(|record| record.outcome = Some(outcome));
        }
        self.check()
    }

    /// Takes the records that a reader got, by offset.
    pub(crate) fn on_delivery(&mut self, reader: Reader, records: &BTreeMap<i64, Value>) -> Result<(), String> {
        for (offset, value) in records {
            let record = self.place(*value, *offset)?;
            record.reader = Some(reader);
            record.has_reached_group |= matches!(reader, Reader::ShareGroup { .. });
        }
        self.check()
    }

    /// Takes the records that a consumer got while its position moved through `offsets`.
    pub(crate) fn on_fetch(
        &mut self,
        node: i32,
        offsets: Range<i64>,
        records: &BTreeMap<i64, Value>,
    ) -> Result<(), String> {
        self.skipped.extend(offsets.filter(|offset| !records.contains_key(offset)));
        self.on_delivery(Reader::Consumer { node }, records)
    }

    /// Returns the first committed offset that the share group has yet to get.
    pub(crate) fn first_awaited(&self) -> Option<i64> {
        let start = self.trimmed.max(self.log_start);
        let awaited = self.records.values().filter(|record| {
            let is_due = record.outcome == Some(TxnOutcome::Committed) && record.offset >= Some(start);
            is_due && !record.has_reached_group && !self.may_leave_gap(record)
        });
        awaited.filter_map(|record| record.offset).min()
    }

    fn place(&mut self, value: Value, offset: i64) -> Result<&mut SentRecord, String> {
        let foreign = || format!("offset {offset} has {value:?}, which was never sent to this topic");
        let record = self.records.get_mut(&value).ok_or_else(foreign)?;
        match record.offset.replace(offset) {
            Some(other) if other != offset => Err(format!("{value:?} is at the offsets {other} and {offset}")),
            _ => Ok(record),
        }
    }

    fn check(&self) -> Result<(), String> {
        for (value, record) in &self.records {
            let Some(offset) = record.offset else { continue };
            let is_job_deleted = self.cleanup == Cleanup::Queue && offset < self.log_start;
            let is_missing = is_job_deleted || self.skipped.contains(&offset);
            let problem = match record.outcome {
                None if record.reader.is_some() => "a record of an open transaction was delivered",
                Some(TxnOutcome::Aborted) if record.reader.is_some() => "an aborted record was delivered",
                Some(TxnOutcome::Committed) if is_missing && !self.may_leave_gap(record) => match self.cleanup {
                    Cleanup::Queue => "a job is gone, but never reached a worker",
                    _ => "a consumer skipped a committed record",
                },
                _ => continue,
            };
            return Err(format!("{problem}: {value:?}, {record:?}"));
        }
        Ok(())
    }

    /// Whether a rule may have removed a record from the middle of the log.
    fn may_leave_gap(&self, record: &SentRecord) -> bool {
        let replaces = |other: &SentRecord| {
            // A request without a response may arrive after later ones.
            let may_be_later = other.offset.is_none() || other.offset > record.offset;
            let may_be_committed = matches!(other.outcome, Some(TxnOutcome::Committed | TxnOutcome::InDoubt));
            other.key == record.key && may_be_later && may_be_committed
        };
        match self.cleanup {
            Cleanup::Retention => false,
            Cleanup::RetentionAndCompaction => self.records.values().rev().any(replaces),
            Cleanup::Queue => record.has_reached_group || record.offset < Some(self.trimmed),
        }
    }
}
