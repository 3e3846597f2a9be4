//! The model's log: records with an epoch and a value, a prefix of which is durable.

use super::super::follower::{BatchSpan, ReplicaLog};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(in crate::replication) struct Record {
    pub(in crate::replication) epoch: i32,
    pub(in crate::replication) value: u8,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(in crate::replication) struct ModelLog {
    /// Offset of the first record.
    pub(in crate::replication) start: i64,
    pub(in crate::replication) records: Vec<Record>,
    pub(in crate::replication) durable: usize,
}

fn offset(len: usize) -> i64 {
    i64::try_from(len).expect("logs of the model are short")
}

fn len(offset: i64) -> usize {
    usize::try_from(offset).expect("offsets of the model are not negative")
}

impl ModelLog {
    pub(in crate::replication) fn truncate(&mut self, end: i64) {
        self.records.truncate(len(end - self.start));
        self.durable = self.records.len();
    }

    /// Simulates a crash that preserves only the first `kept` records, which recovery then syncs.
    pub(super) fn crash(&mut self, kept: usize) {
        self.records.truncate(kept);
        self.durable = self.records.len();
    }

    pub(super) fn from(&self, at: i64) -> Vec<Record> {
        self.records[len(at - self.start)..].to_vec()
    }

    /// Returns the records below offset `end`.
    pub(super) fn below(&self, end: i64) -> &[Record] {
        &self.records[..len(end - self.start).min(self.records.len())]
    }
}

impl ReplicaLog for ModelLog {
    fn start(&self) -> i64 {
        self.start
    }

    fn end(&self) -> i64 {
        self.start + offset(self.records.len())
    }

    fn durable_end(&self) -> i64 {
        self.start + offset(self.durable)
    }

    fn last_epoch(&self) -> Option<i32> {
        self.records.last().map(|record| record.epoch)
    }

    fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let next_epoch_start = self.records.iter().position(|record| record.epoch > epoch);
        let Some(next_epoch_start) = next_epoch_start else {
            return (self.last_epoch() == Some(epoch)).then(|| (epoch, self.end()));
        };
        let known = next_epoch_start.checked_sub(1).map_or(epoch, |before| self.records[before].epoch);
        Some((known, self.start + offset(next_epoch_start)))
    }
}

pub(in crate::replication) fn spans(from: i64, records: &[Record]) -> Vec<BatchSpan> {
    let span = |(at, record): (i64, &Record)| BatchSpan { base_offset: at, next_offset: at + 1, epoch: record.epoch };
    (from..).zip(records).map(span).collect()
}
