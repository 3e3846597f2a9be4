//! Decides which records of one partition a restore keeps.

use std::collections::BTreeMap;

use goatq_admin::Result;
use goatq_objects::max_timestamp;
use goatq_protocol::record::{Batch, BatchBuilder, BatchHeader, BatchOptions, Limits, memory_limit};
use serde::{Deserialize, Serialize};

use super::failed;

/// What a manifest records about a segment's transactions, so that a restore scans few segments twice.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Transactions {
    /// The first offset of each producer's transaction that is open at the end of the segment.
    open: BTreeMap<i64, i64>,
    latest_marker_ms: Option<i64>,
}

impl Transactions {
    /// Returns the state at the start of the next segment.
    pub(super) fn next(&self) -> Self {
        Self { open: self.open.clone(), latest_marker_ms: None }
    }

    pub(super) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// Tracks a batch. For a marker, returns the first offset of its transaction.
    pub(super) fn observe(&mut self, header: &BatchHeader) -> Option<i64> {
        if header.is_control() {
            self.latest_marker_ms = self.latest_marker_ms.max(Some(header.max_timestamp));
            return Some(self.open.remove(&header.producer_id).unwrap_or(header.base_offset));
        }
        if header.is_transactional() {
            self.open.entry(header.producer_id).or_insert(header.base_offset);
        }
        None
    }
}

/// The time as of which to restore.
#[derive(Debug, Clone, Copy)]
pub(super) struct RestorePoint {
    pub(super) time_ms: i64,
    /// Whether the time also applies to the timestamps of records outside transactions.
    pub(super) filters_records: bool,
}

/// The transactions that had not ended by the restore point. They are left out rather than aborted, so that a
/// `read_uncommitted` consumer does not see part of one either.
#[derive(Debug)]
pub(super) struct Cut {
    point: RestorePoint,
    scanned: Transactions,
    /// Whether a producer's transactions are left out from an offset on. One entry per producer, unless clocks differ.
    changes: BTreeMap<(i64, i64), bool>,
}

impl Cut {
    pub(super) fn new(point: RestorePoint) -> Self {
        Self { point, scanned: Transactions::default(), changes: BTreeMap::new() }
    }

    /// Returns whether the batches of the next segment must go through [`Self::scan`].
    pub(super) fn must_scan(&self, segment: &Transactions) -> bool {
        segment.latest_marker_ms.is_some_and(|latest| latest > self.point.time_ms || !self.changes.is_empty())
    }

    pub(super) fn scan(&mut self, header: &BatchHeader) {
        if let Some(first_offset) = self.scanned.observe(header) {
            let is_later = header.max_timestamp > self.point.time_ms;
            if is_later != self.leaves_out(header) {
                self.changes.insert((header.producer_id, first_offset), is_later);
            }
        }
    }

    /// Ends a segment, whether it was scanned or not.
    pub(super) fn end_segment(&mut self, segment: &Transactions) {
        self.scanned = segment.next();
    }

    fn leaves_out(&self, header: &BatchHeader) -> bool {
        let id = header.producer_id;
        let offset = header.base_offset;
        self.scanned.open.get(&id).is_some_and(|first_offset| *first_offset <= offset)
            || self.changes.range((id, i64::MIN)..=(id, offset)).next_back().is_some_and(|(_, left_out)| *left_out)
    }

    /// Returns what is restored of a batch. All segments must have ended.
    pub(super) fn apply(&self, batch: Batch) -> Result<Option<Batch>> {
        let header = *batch.header();
        if header.is_transactional() {
            return Ok((!self.leaves_out(&header)).then_some(batch));
        }
        if !self.point.filters_records || max_timestamp(&batch) <= self.point.time_ms {
            return Ok(Some(batch));
        }
        let options = BatchOptions::like(&header).map_err(failed)?;
        let mut kept = BatchBuilder::new(BatchOptions { last_offset: None, ..options });
        let limit = memory_limit(batch.size());
        for record in batch.views(Limits { max_decompressed_bytes: limit as u64 }, limit) {
            let record = record.map_err(failed)?;
            if record.timestamp <= self.point.time_ms {
                kept.push_view(&record).map_err(failed)?;
            }
        }
        (!kept.is_empty()).then(|| kept.build_batch()).transpose().map_err(failed)
    }
}

#[cfg(test)]
mod tests;
