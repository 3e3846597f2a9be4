//! The reference model: everything appended, and which of it the log may have removed.

use std::collections::BTreeMap;

/// A record or marker as it was appended.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Appended {
    pub(super) offset: i64,
    pub(super) timestamp: i64,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    /// Its producer, when it is part of a transaction.
    pub(super) txn: Option<i64>,
    /// `Some(true)` for a commit marker, `Some(false)` for an abort marker.
    pub(super) marker: Option<bool>,
    /// The time at which a compaction could first have seen it.
    pub(super) seen_ms: Option<i64>,
}

/// The expected state of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExpectedProducer {
    pub(super) epoch: i16,
    pub(super) last_sequence: i32,
    pub(super) txn_start: i64,
}

/// A change of producer state, at the last offset of the batch that caused it.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) last_offset: i64,
    pub(super) id: i64,
    pub(super) state: ExpectedProducer,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) records: Vec<Appended>,
    pub(super) changes: Vec<Change>,
}

impl Model {
    /// Drops everything from offset `end` on.
    pub(super) fn truncate(&mut self, end: i64) {
        self.records.retain(|record| record.offset < end);
        self.changes.retain(|change| change.last_offset < end);
    }

    pub(super) fn producers(&self) -> BTreeMap<i64, ExpectedProducer> {
        self.changes.iter().map(|change| (change.id, change.state)).collect()
    }

    /// Returns the data records, each with its transaction status.
    pub(super) fn statuses(&self) -> Vec<(&Appended, TxnStatus)> {
        let mut ended: BTreeMap<i64, bool> = BTreeMap::new();
        let mut statuses = Vec::new();
        for record in self.records.iter().rev() {
            match (record.marker, record.txn) {
                (Some(commit), Some(id)) => drop(ended.insert(id, commit)),
                (Some(_), None) => {}
                (None, None) => statuses.push((record, TxnStatus::Committed)),
                (None, Some(id)) => statuses.push((
                    record,
                    match ended.get(&id) {
                        Some(true) => TxnStatus::Committed,
                        Some(false) => TxnStatus::Aborted,
                        None => TxnStatus::Open,
                    },
                )),
            }
        }
        statuses.reverse();
        statuses
    }

    /// Returns the latest value of each key among the committed records of a range.
    pub(super) fn table(&self, from: i64, to: i64) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut table = BTreeMap::new();
        for (record, status) in self.statuses() {
            let Some(key) = &record.key else { continue };
            if status == TxnStatus::Committed && (from..to).contains(&record.offset) {
                match &record.value {
                    Some(value) => drop(table.insert(key.clone(), value.clone())),
                    None => drop(table.remove(key)),
                }
            }
        }
        table
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TxnStatus {
    Committed,
    Aborted,
    Open,
}
