//! Finds the dumped records that `read_committed` consumers do not get, from the markers in the same file.

use std::collections::BTreeMap;

use goatq_protocol::record::Batch;
use goatq_protocol::record::control::{ControlRecordType, control_record};

/// The first and the last offset of each transaction that has had no marker yet, by producer id.
#[derive(Default)]
pub(super) struct OpenTransactions(BTreeMap<i64, (i64, i64)>);

fn note(producer_id: i64, (first, last): (i64, i64), outcome: &str) -> String {
    format!("the records of producer {producer_id} from offset {first} to {last} {outcome}")
}

impl OpenTransactions {
    /// Takes each batch in turn. Returns a note if it aborts records.
    pub(super) fn pass(&mut self, batch: &Batch) -> Option<String> {
        let header = batch.header();
        if !header.is_transactional() {
            return None;
        }
        if !header.is_control() {
            self.0.entry(header.producer_id).or_insert((header.base_offset, 0)).1 = header.last_offset();
            return None;
        }
        let offsets = self.0.remove(&header.producer_id)?;
        let is_abort = matches!(control_record(batch), Ok(Some((ControlRecordType::Abort, _))));
        is_abort.then(|| note(header.producer_id, offsets, "are from an aborted transaction"))
    }

    /// Returns a note for each transaction that does not end in the file.
    pub(super) fn finish(self) -> impl Iterator<Item = String> {
        let outcome = "may be aborted, because their transaction does not end in this file";
        self.0.into_iter().map(move |(producer_id, offsets)| note(producer_id, offsets, outcome))
    }
}
