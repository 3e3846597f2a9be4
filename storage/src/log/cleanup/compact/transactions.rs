//! Tracks transactions during a log scan, to find aborted data and markers that have no data left.

use std::collections::{BTreeMap, BTreeSet};

use goatq_protocol::record::{BatchHeader, control::ControlRecordType};

use crate::types::AbortedTxn;

/// The transaction state of a scan. The caller supplies batches and aborted transactions in offset order.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// Aborted transactions that the scan has not reached yet, by first offset.
    upcoming: BTreeSet<(i64, AbortedTxn)>,
    /// Aborted transactions that are open at the scan position, by producer ID, and whether the scan has seen their
    /// data.
    aborted: BTreeMap<i64, (AbortedTxn, bool)>,
    /// Producers with non-aborted data whose marker the scan has not reached yet.
    committed: BTreeSet<i64>,
    /// Aborted transactions whose markers are retained.
    retained: Vec<AbortedTxn>,
}

impl Transactions {
    /// Adds the aborted transactions that overlap the next segment. One that spans several segments may be added
    /// repeatedly.
    pub(crate) fn add_aborted(&mut self, aborted: impl IntoIterator<Item = AbortedTxn>) {
        self.upcoming.extend(aborted.into_iter().map(|txn| (txn.first_offset, txn)));
    }

    /// Processes the next data batch. Returns whether it was aborted.
    pub(crate) fn on_data_batch(&mut self, header: &BatchHeader) -> bool {
        if !header.is_transactional() {
            return false;
        }
        self.advance(header.last_offset());
        match self.aborted.get_mut(&header.producer_id) {
            Some((txn, has_data)) if txn.last_offset >= header.base_offset => {
                *has_data = true;
                true
            }
            _ => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Processes the next control batch. `kind` is its record type, or `None` if the batch is empty. Returns whether it
    /// can be discarded.
    pub(crate) fn on_control_batch(&mut self, header: &BatchHeader, kind: Option<ControlRecordType>) -> bool {
        self.advance(header.last_offset());
        let id = header.producer_id;
        match kind {
            None => true,
            Some(ControlRecordType::Commit) => !self.committed.remove(&id),
            Some(ControlRecordType::Abort) => {
                let ended = self.aborted.get(&id).copied();
                if ended.is_some_and(|(txn, _)| txn.last_offset <= header.last_offset()) {
                    self.aborted.remove(&id);
                }
                let kept = self.committed.remove(&id);
                match ended {
                    Some((txn, true)) if txn.last_offset == header.last_offset() => {
                        self.retained.push(txn);
                        false
                    }
                    // If data was retained because no index lists it as aborted, retain its marker too.
                    _ => !kept,
                }
            }
            Some(_) => false,
        }
    }

    /// Takes the aborted transactions whose markers were retained since the last call.
    pub(crate) fn take_retained(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.retained)
    }

    fn advance(&mut self, offset: i64) {
        while let Some((first, txn)) = self.upcoming.first().copied().filter(|(first, _)| *first <= offset) {
            self.upcoming.remove(&(first, txn));
            let known = self.aborted.entry(txn.producer_id).or_insert((txn, false));
            if known.0.last_offset < txn.first_offset {
                *known = (txn, false);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    fn header(producer_id: i64, offset: i64, control: bool) -> BatchHeader {
        let options =
            BatchOptions { base_offset: offset, producer_id, transactional: true, control, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        builder.push(NewRecord::default()).unwrap();
        *builder.build_batch().unwrap().header()
    }

    fn txn(producer_id: i64, first_offset: i64, last_offset: i64) -> AbortedTxn {
        AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset: last_offset + 1 }
    }

    const ABORT: Option<ControlRecordType> = Some(ControlRecordType::Abort);
    const COMMIT: Option<ControlRecordType> = Some(ControlRecordType::Commit);

    #[test]
    fn markers_are_needed_as_long_as_there_is_data() {
        let mut txns = Transactions::default();
        txns.add_aborted([txn(1, 10, 12), txn(1, 20, 22)]);
        assert!(!txns.on_data_batch(&header(2, 9, false)), "committed later");
        assert!(txns.on_data_batch(&header(1, 10, false)));
        // The index reports the same transaction again for the next segment.
        txns.add_aborted([txn(1, 10, 12)]);
        assert!(!txns.on_control_batch(&header(1, 12, true), ABORT));
        assert_eq!(txns.take_retained(), [txn(1, 10, 12)]);
        assert!(!txns.on_data_batch(&header(1, 13, false)), "the next transaction of the producer, committed");
        assert!(!txns.on_control_batch(&header(1, 14, true), COMMIT));
        assert!(txns.on_control_batch(&header(1, 22, true), ABORT), "its data is gone");
        assert_eq!(txns.take_retained(), []);
        assert!(!txns.on_control_batch(&header(2, 23, true), COMMIT));
        assert!(txns.on_control_batch(&header(2, 24, true), COMMIT), "without data");
        assert!(txns.on_control_batch(&header(2, 25, true), None), "emptied");
        assert!(!txns.on_control_batch(&header(2, 26, true), Some(ControlRecordType::LeaderChange)));
    }

    #[test]
    fn a_marker_without_index_entry_stays_with_its_data() {
        let mut txns = Transactions::default();
        assert!(!txns.on_data_batch(&header(1, 0, false)));
        assert!(!txns.on_control_batch(&header(1, 1, true), ABORT));
        assert!(txns.on_control_batch(&header(1, 2, true), COMMIT));
    }
}
