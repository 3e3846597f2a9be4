//! Derives aborted transactions from consecutive batches.
//!
//! The batches decide. An index entry supplies only what they cannot show: a first offset before the scan or in
//! compacted records, and the outcome of a transaction whose marker lies in a gap.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use goatq_protocol::record::BatchHeader;

use crate::types::AbortedTxn;

/// An abort marker.
#[derive(Clone, Copy, Debug)]
struct Abort {
    /// Starts at the marker if the scan saw no batch of the transaction.
    txn: AbortedTxn,
    /// The transaction began at or after this offset.
    floor: i64,
}

/// A transaction without a marker so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Open {
    pub(super) producer_epoch: i16,
    pub(super) first_offset: i64,
    last_offset: i64,
}

/// The index entries that a scan consults at gaps.
#[derive(Debug, Default)]
pub(super) struct Listed {
    by_marker: BTreeMap<i64, AbortedTxn>,
    /// First offsets and producer ids.
    starts: BTreeSet<(i64, i64)>,
}

impl Listed {
    pub(super) fn new(entries: &[AbortedTxn]) -> Listed {
        Listed {
            by_marker: entries.iter().map(|txn| (txn.last_offset, *txn)).collect(),
            starts: entries.iter().map(|txn| (txn.first_offset, txn.producer_id)).collect(),
        }
    }
}

/// What the batches of `offsets` say about transactions.
#[derive(Debug, Default)]
pub(super) struct TxnScan {
    pub(super) offsets: Range<i64>,
    /// By producer id.
    pub(super) open: BTreeMap<i64, Open>,
    open_starts: BTreeSet<i64>,
    /// The lowest offset at which each producer's current transaction can have begun, if it is not `default_floor`.
    floors: BTreeMap<i64, i64>,
    default_floor: i64,
    last_gap_end: i64,
    /// In the order of their offsets.
    aborts: Vec<Abort>,
}

/// Returns whether a batch only stands for offsets whose records are gone.
pub(in crate::log) fn is_filler(header: &BatchHeader) -> bool {
    header.record_count == 0 && !header.has_producer_id()
}

impl TxnScan {
    /// Starts at an offset at which any transaction may be open.
    pub(super) fn new(offset: i64) -> TxnScan {
        TxnScan { offsets: offset..offset, ..TxnScan::default() }
    }

    /// Starts early enough for the markers from `offset` on, where these transactions are open: producer ids and first
    /// offsets. The log has no batches below `lowest`.
    pub(super) fn before(offset: i64, open: BTreeMap<i64, i64>, lowest: i64) -> TxnScan {
        let start = open.values().copied().fold(offset, i64::min).max(lowest);
        TxnScan { floors: open, default_floor: offset, ..TxnScan::new(start) }
    }

    /// Returns the number of entries in memory.
    pub(super) fn len(&self) -> usize {
        self.open.len() + self.floors.len() + self.aborts.len()
    }

    /// Returns whether a transaction that began before `offset` is open.
    pub(super) fn has_open_before(&self, offset: i64) -> bool {
        self.open_starts.first().is_some_and(|first| *first < offset)
    }

    /// Returns whether a scan from [`Self::new`] has passed a marker of this producer.
    pub(super) fn has_marker_of(&self, producer_id: i64) -> bool {
        self.floors.contains_key(&producer_id)
    }

    /// Forgets what only lookups below `offset` need.
    pub(super) fn trim(&mut self, offset: i64) {
        self.offsets.start = offset.clamp(self.offsets.start, self.offsets.end);
        self.aborts.drain(..self.aborts.partition_point(|abort| abort.txn.last_offset < offset));
    }

    /// Passes the offsets below `end`, which have no batches.
    pub(super) fn skip_to(&mut self, end: i64, listed: &Listed) {
        if end <= self.offsets.end {
            return;
        }
        for (marker, txn) in listed.by_marker.range(self.offsets.end..end) {
            let first_seen = self.open.get(&txn.producer_id).map_or(*marker, |open| open.first_offset);
            if (self.floor(txn.producer_id)..=first_seen).contains(&txn.first_offset) {
                self.end_txn(txn.producer_id, *marker, true);
            }
        }
        (self.offsets.end, self.last_gap_end) = (end, end);
    }

    /// Adds the next batch. `is_abort` is set for a transaction marker.
    pub(super) fn add(&mut self, header: &BatchHeader, is_abort: Option<bool>, listed: &Listed) {
        self.skip_to(if is_filler(header) { header.next_offset() } else { header.base_offset }, listed);
        self.offsets.end = header.next_offset();
        let id = header.producer_id;
        if let Some(is_abort) = is_abort {
            self.end_txn(id, header.last_offset(), is_abort);
        } else if header.has_producer_id() && header.is_transactional() && !header.is_control() {
            let follows_gap = self.open.get(&id).is_some_and(|open| open.last_offset < self.last_gap_end);
            if follows_gap && listed.starts.contains(&(header.base_offset, id)) {
                // The gap held the commit marker of the producer's previous transaction.
                self.end_txn(id, header.base_offset - 1, false);
            }
            let begun =
                Open { producer_epoch: header.producer_epoch, first_offset: header.base_offset, last_offset: 0 };
            let open = self.open.entry(id).or_insert(begun);
            open.last_offset = header.last_offset();
            self.open_starts.insert(open.first_offset);
        }
    }

    fn floor(&self, producer_id: i64) -> i64 {
        self.floors.get(&producer_id).copied().unwrap_or(self.default_floor)
    }

    fn end_txn(&mut self, producer_id: i64, marker: i64, is_abort: bool) {
        let first_offset = self.open.remove(&producer_id).map_or(marker, |open| open.first_offset);
        self.open_starts.remove(&first_offset);
        if is_abort {
            let last_stable_offset = self.open_starts.first().copied().unwrap_or(marker + 1);
            let txn = AbortedTxn { producer_id, first_offset, last_offset: marker, last_stable_offset };
            self.aborts.push(Abort { txn, floor: self.floor(producer_id) });
        }
        self.floors.insert(producer_id, marker + 1);
    }

    /// Returns the aborted transactions with markers from `from` on. Prefers a listed entry that fits the batches.
    pub(super) fn aborted(&self, from: i64, listed: &Listed) -> Vec<AbortedTxn> {
        let resolve = |Abort { txn, floor }: &Abort| {
            let fits = |entry: &AbortedTxn| {
                entry.producer_id == txn.producer_id
                    && (*floor..=txn.first_offset).contains(&entry.first_offset)
                    && entry.last_stable_offset <= txn.last_stable_offset
            };
            let entry = listed.by_marker.get(&txn.last_offset).copied().filter(fits);
            entry.or((txn.first_offset < txn.last_offset).then_some(*txn))
        };
        let first = self.aborts.partition_point(|abort| abort.txn.last_offset < from);
        self.aborts[first..].iter().filter_map(resolve).collect()
    }
}
