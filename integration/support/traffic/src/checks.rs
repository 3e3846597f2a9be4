//! End-of-run checks on the client history and every replica's log.

pub mod acknowledged;
pub mod duplicates;
pub mod replicas;
pub mod transactions;

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_protocol::record::control::end_txn_marker;
use goatq_protocol::record::{Batch, Limits, split};

use super::history::{History, PartitionKey, Value};

/// A record in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredRecord {
    /// Its leader epoch.
    pub epoch: i32,
    /// Its value, if it is one of the workload's.
    pub value: Option<Value>,
    /// Its role in a transaction, if any.
    pub txn_role: Option<TxnRole>,
}

/// A record's role in a transaction, with the producer id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TxnRole {
    /// Transactional data.
    Data(i64),
    /// A commit marker.
    Commit(i64),
    /// An abort marker.
    Abort(i64),
}

impl TxnRole {
    fn of(batch: &Batch) -> Option<Self> {
        let producer = batch.header().producer_id;
        match end_txn_marker(batch) {
            Ok(Some(marker)) if marker.committed => Some(Self::Commit(producer)),
            Ok(Some(_)) => Some(Self::Abort(producer)),
            _ => batch.header().is_transactional().then_some(Self::Data(producer)),
        }
    }
}

/// The log of one replica.
#[derive(Debug, Default)]
pub struct Replica {
    /// The replica's high watermark.
    pub high_watermark: i64,
    /// Its records by offset.
    pub records: BTreeMap<i64, StoredRecord>,
}

/// Every replica of the workload's partitions, by node.
pub type Replicas = BTreeMap<PartitionKey, BTreeMap<i32, Replica>>;

impl Replica {
    /// Adds the records of complete batches and returns the next offset, if there were any.
    ///
    /// # Errors
    /// Fails if a batch is corrupt.
    pub fn add_batches(&mut self, bytes: &Bytes) -> Result<Option<i64>, String> {
        let mut next = None;
        for batch in split(bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            batch.verify_crc().map_err(|error| error.to_string())?;
            next = Some(batch.header().next_offset());
            // Such a marker is not stored. It stands for empty batches.
            if batch.header().is_control() && !batch.header().has_producer_id() {
                continue;
            }
            let txn_role = TxnRole::of(&batch);
            for record in batch.records(Limits::default()) {
                let record = record.map_err(|error| error.to_string())?;
                let value = record.value.as_deref().and_then(Value::from_bytes);
                let epoch = batch.header().partition_leader_epoch;
                self.records.insert(record.offset, StoredRecord { epoch, value, txn_role });
            }
        }
        Ok(next)
    }
}

/// Runs all checks and returns the violations.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut violations = acknowledged::check(history, replicas);
    violations.extend(duplicates::check(history, replicas));
    violations.extend(replicas::check(history, replicas));
    violations.extend(transactions::check(history, replicas));
    violations
}
