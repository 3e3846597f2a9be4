//! Looks up aborted transactions: in the indexes where checksums vouch for them, and otherwise in the batches.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_protocol::record::split;

use super::txn_scan::{Listed, TxnScan};
use crate::error::ReadError;
use crate::io::block_on::block_on;
use crate::log::state::State;
use crate::log::write::append::end_marker;
use crate::log::{AbortedTxn, Log};
use crate::segment::cursor::FULL_SCAN_WINDOW;
use crate::segment::unindexed::yield_now;
use crate::segment::{Segment, reader};

/// The scans that a log keeps for its readers to continue.
const MAX_SCANS: usize = 8;

/// The entries that those scans may hold together.
pub(super) const MAX_SCAN_ENTRIES: usize = 8192;

impl Log {
    /// Returns the aborted transactions that overlap the fetched range `from..upper`.
    pub async fn aborted_transactions(&self, from: i64, upper: i64) -> Result<Vec<AbortedTxn>, ReadError> {
        loop {
            self.wait_for_truncation().await;
            if let Some(found) = self.trusted_txns(from..upper).await {
                return Ok(found);
            }
            let generation = self.derived.lock().generation;
            let found = self.derive_txns(from..upper, generation).await;
            self.wait_for_truncation().await;
            if self.derived.lock().generation == generation {
                return found;
            }
        }
    }

    async fn trusted_txns(&self, offsets: Range<i64>) -> Option<Vec<AbortedTxn>> {
        let (segments, compacted): (Vec<Arc<Segment>>, _) = {
            let state = self.state.lock();
            if state.producers.missed_from.is_some() {
                return None;
            }
            let matters = |segment: &&Arc<Segment>| segment.has_txns() || !segment.trusts_txns_from(offsets.start);
            (segments_from(&state, offsets.start).filter(matters).cloned().collect(), compacted_in(&state, &offsets))
        };
        // A copy from before the compaction has aborted records that the indexes may no longer list.
        if compacted.iter().any(|segment| has_changed_length(segment)) {
            return None;
        }
        let mut found = Vec::new();
        for segment in segments {
            if segment.read_trusted_txns(&offsets, &mut found).await? {
                break;
            }
        }
        Some(found)
    }

    /// Returns the index entries that overlap `offsets`, unverified.
    pub(in crate::log) async fn listed_txns(&self, offsets: Range<i64>) -> Vec<AbortedTxn> {
        let segments: Vec<(Arc<Segment>, i64)> = {
            let state = self.state.lock();
            let indexed = segments_from(&state, offsets.start).filter(|segment| segment.has_txns());
            indexed.map(|segment| (segment.clone(), state.end_of(segment))).collect()
        };
        let mut found = Vec::new();
        for (segment, end) in segments {
            if segment.read_listed_txns(&offsets, end, &mut found).await {
                break;
            }
        }
        found
    }

    /// Reads the batches of `offsets`, and later ones until their transactions have ended.
    fn derive_txns(&self, offsets: Range<i64>, generation: u64) -> BoxFuture<'_, Result<Vec<AbortedTxn>, ReadError>> {
        Box::pin(async move {
            let from = offsets.start.max(self.state.lock().first_base_offset());
            if from >= offsets.end {
                return Ok(Vec::new());
            }
            let listed = self.listed_txns(from..offsets.end).await;
            let end = self.log_end_offset();
            // Include the listed markers: compaction may have removed their records since the caller read them.
            let needed = listed.iter().map(|txn| txn.last_offset + 1).fold(offsets.end, i64::max).min(end);
            let mut scan = self.take_scan(from);
            while scan.offsets.end < needed || (scan.offsets.end < end && scan.has_open_before(offsets.end)) {
                let bound = if scan.offsets.end < needed { needed } else { end };
                self.extend_scan(&mut scan, bound).await?;
            }
            let mut found = scan.aborted(from, &Listed::new(&listed));
            found.retain(|txn| txn.first_offset < offsets.end);
            if found != listed {
                let same = found.iter().zip(&listed).take_while(|(found, listed)| found == listed).count();
                for txn in found.get(same).into_iter().chain(listed.get(same)) {
                    self.state.lock().segment_at(txn.last_offset).set_suspect_indexes(true);
                }
            }
            self.keep_scan(scan, from, generation);
            Ok(found)
        })
    }

    /// Returns the producers, with their epochs, that need a commit marker in `hole`. Without one, their transactions
    /// would appear to be open, or to be part of a later, aborted one. Blocks.
    pub(in crate::log) fn lost_commits(&self, hole: Range<i64>) -> Result<Vec<(i64, i16)>, ReadError> {
        let listed = block_on(self.listed_txns(hole.start..i64::MAX));
        let mut lost = Vec::new();
        for (id, open) in self.scan_txns(hole.start..hole.start)?.open {
            let next_abort = listed.iter().find(|txn| txn.producer_id == id);
            let current_start = self.producer(id).map(|producer| producer.current_txn_start_offset);
            let next_start = next_abort.map(|txn| txn.first_offset).or(current_start);
            if next_start.is_some_and(|start| (0..=open.first_offset).contains(&start)) {
                continue;
            }
            let bound = next_abort.map_or(self.log_end_offset(), |txn| txn.last_offset);
            let mut scan = TxnScan::new(hole.end);
            while scan.offsets.end < bound && !scan.has_marker_of(id) {
                block_on(self.extend_scan(&mut scan, bound))?;
                scan.trim(bound);
            }
            if !scan.has_marker_of(id) {
                lost.push((id, open.producer_epoch));
            }
        }
        Ok(lost)
    }

    fn take_scan(&self, from: i64) -> TxnScan {
        let scans = &mut self.derived.lock().scans;
        let found = scans.iter().position(|scan| (scan.offsets.start..=scan.offsets.end).contains(&from));
        found.map_or_else(|| TxnScan::new(from), |at| scans.remove(at))
    }

    fn keep_scan(&self, mut scan: TxnScan, from: i64, generation: u64) {
        if scan.len() > MAX_SCAN_ENTRIES / MAX_SCANS {
            scan.trim(from);
        }
        let mut derived = self.derived.lock();
        if derived.generation == generation {
            let scans = &mut derived.scans;
            scans.push(scan);
            while scans.len() > MAX_SCANS || scans.iter().map(TxnScan::len).sum::<usize>() > MAX_SCAN_ENTRIES {
                scans.remove(0);
            }
        }
    }

    /// Adds one read of batches that start below `bound`. Like any read, it fails at corrupt or missing batches.
    pub(super) async fn extend_scan(&self, scan: &mut TxnScan, bound: i64) -> Result<(), ReadError> {
        let log = self.shared().ok_or_else(|| std::io::Error::other("the log is closed"))?;
        let offset = scan.offsets.end;
        let range = reader::Range { offset, upper_bound: i64::MAX, max_bytes: FULL_SCAN_WINDOW, min_one_batch: true };
        let bytes = Bytes::from(log.plan_read(range, State::first_base_offset)?.load().await?.concat());
        let mut batches = split(&bytes).collect::<Result<Vec<_>, _>>().map_err(std::io::Error::other)?;
        batches.retain(|batch| batch.header().base_offset < bound);
        let end = batches.last().map_or(bound, |last| last.header().next_offset());
        let listed = Listed::new(&self.listed_txns(offset..end).await);
        for batch in &batches {
            let marker = if batch.header().is_control() { end_marker(batch) } else { None };
            scan.add(batch.header(), marker.map(|marker| !marker.commit), &listed);
        }
        scan.skip_to(end, &listed);
        yield_now().await;
        Ok(())
    }
}

/// Iterates over the segments, starting with the one that contains `offset`.
fn segments_from(state: &State, offset: i64) -> impl Iterator<Item = &Arc<Segment>> {
    let sealed = state.sealed.range(state.segment_at(offset).base_offset..);
    sealed.map(|(_, segment)| segment).chain([&state.writer.segment])
}

/// Returns the compacted segments with any of `offsets`.
fn compacted_in(state: &State, offsets: &Range<i64>) -> Vec<Arc<Segment>> {
    let end = offsets.end.min(state.first_dirty).min(state.writer.segment.base_offset);
    let compacted = segments_from(state, offsets.start).take_while(|segment| segment.base_offset < end);
    compacted.filter(|segment| !segment.is_padded()).cloned().collect()
}

fn has_changed_length(segment: &Segment) -> bool {
    segment.log.get().and_then(|file| file.len()).is_ok_and(|len| len != segment.size())
}
