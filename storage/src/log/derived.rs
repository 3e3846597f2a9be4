//! Keeps what derives from a log's batches right: indexes and producer state.
//!
//! 1. A reader never depends on a rebuild. If an index is wrong, it reads the batches and marks the indexes suspect.
//! 2. [`Log::verify_indexes`] compares a segment's indexes with all its batches and replaces the wrong ones. Retention
//!    runs it for suspect indexes.
//! 3. Nothing that was derived across corrupt or missing batches is trusted or saved.

mod aborted;
pub(super) mod txn_scan;

use std::io;
use std::ops::Range;
use std::sync::{Arc, atomic::Ordering};

use goatq_protocol::record::Batch;

use super::recovery::replay::LogFiles;
use super::state::State;
use super::write::append::end_marker;
use super::{Log, LogResources, files};
use crate::cache::files::FileSlot;
use crate::error::ReadError;
use crate::io::block_on::block_on;
use crate::io::read_optional_file;
use crate::io::waits::AllowedWait;
use crate::producer::account::LoadPermit;
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, Expected, FULL_SCAN_WINDOW, ScanError, ScannedBatch};
use crate::segment::index::txn;
use crate::segment::reader::to_read_error;
use crate::segment::reindex::IndexCheck;
use aborted::MAX_SCAN_ENTRIES;
use txn_scan::{Listed, TxnScan};

/// The largest index: that of a segment of 2 GiB with only aborted transactions.
const MAX_INDEX_BYTES: usize = 512 << 20;

/// Work in progress. Lock it after the log's state.
#[derive(Debug, Default)]
pub(super) struct Derived {
    /// Changes whenever batches are replaced or truncated.
    pub(super) generation: u64,
    /// The scans of recent lookups, least recently used first.
    scans: Vec<TxnScan>,
    /// Where the last verification of a transaction index ended. A compacted segment has no snapshot to start from.
    verified: Option<Box<TxnScan>>,
    pub(super) audit: Option<Box<IndexAudit>>,
}

impl Derived {
    /// Forgets everything, because batches were replaced or truncated.
    pub(super) fn reset(&mut self) {
        *self = Derived { generation: self.generation + 1, ..Derived::default() };
    }
}

/// The verification of one segment's indexes, which follows a scan of its batches.
#[derive(Debug)]
pub(super) struct IndexAudit {
    segment: Arc<Segment>,
    generation: u64,
    was_sealed: bool,
    is_readable: bool,
    check: IndexCheck,
    has_aborts: bool,
    /// The position and the offset after the last batch.
    position: u64,
    next_offset: i64,
}

impl IndexAudit {
    /// Adds an intact batch of the segment, if it is the next one. Blocks.
    pub(super) fn add(&mut self, cursor: &mut Cursor, found: &ScannedBatch) -> Result<(), ScanError> {
        if found.position != self.position {
            return Ok(());
        }
        if found.header.is_control() && !self.has_aborts {
            let marker = Batch::parse(block_on(cursor.load(found))?).ok().and_then(|batch| end_marker(&batch));
            self.has_aborts = marker.is_some_and(|marker| !marker.commit);
        }
        self.check.add(found.position, &found.header);
        (self.position, self.next_offset) = (found.end(), found.header.next_offset());
        Ok(())
    }

    /// Adds the rest of the file.
    fn catch_up(&mut self, expected: Expected, resources: &LogResources) -> Result<(), ReadError> {
        let segment = self.segment.clone();
        let offset = self.next_offset;
        let failed = |error| to_read_error(&segment, offset, error);
        let mut cursor =
            Cursor::new(segment.log.get()?, segment.base_offset, self.position, segment.size(), FULL_SCAN_WINDOW)
                .expecting(expected)
                .past_cache(resources.ahead.direct_reads.clone());
        cursor.rewind(self.position, offset);
        while let Some(found) = block_on(cursor.next_verified()).map_err(failed)? {
            self.add(&mut cursor, &found).map_err(failed)?;
        }
        Ok(())
    }
}

impl Log {
    /// Compares the indexes of the segment at `base_offset` with its batches, and rebuilds those that are wrong,
    /// missing or unreadable. Returns whether it rebuilt any. Blocks.
    ///
    /// # Errors
    /// Returns an error if batches are corrupt or missing, or an index cannot be written.
    pub fn verify_indexes(&self, base_offset: i64) -> Result<bool, ReadError> {
        let segment = self.state.lock().segment_at(base_offset);
        self.finish_audit(&mut *self.take_audit(&segment)?)
    }

    /// Finishes an audit. After a failure, retention repeats it and logs the error if that persists. Blocks.
    pub(super) fn finish_audit_or_defer(&self, audit: &mut IndexAudit) {
        if self.finish_audit(audit).is_err() {
            audit.segment.set_suspect_indexes(true);
        }
    }

    fn finish_audit(&self, audit: &mut IndexAudit) -> Result<bool, ReadError> {
        let segment = audit.segment.clone();
        let expected = self.settled_state().expected(&segment);
        audit.catch_up(expected, &self.resources).inspect_err(|error| self.on_lookup_error(error))?;
        let rebuilt_sparse = self.verify_sparse_indexes(audit)?;
        self.on_repaired(segment.base_offset..audit.next_offset);
        let rebuilt_txns = self.verify_txn_index(audit)?;
        segment.set_suspect_indexes(false);
        if rebuilt_sparse || rebuilt_txns {
            self.resources.index_rebuilds.fetch_add(1, Ordering::Relaxed);
            tracing::warn!(segment = %segment.log.path().display(), "rebuilt missing, stale or corrupt segment indexes");
        }
        Ok(rebuilt_sparse || rebuilt_txns)
    }

    /// Verifies the indexes that readers had to do without. Blocks.
    pub(super) fn verify_suspect_indexes(&self) {
        self.on_repaired(0..0);
        self.suspect_missed_batches();
        let suspect: Vec<Arc<Segment>> =
            self.state.lock().segments().filter(|segment| segment.has_suspect_indexes()).cloned().collect();
        for segment in suspect.iter().filter(|segment| !segment.condition.lock().is_damaged) {
            if let Err(error) = self.verify_indexes(segment.base_offset) {
                tracing::warn!(segment = %segment.log.path().display(), %error, "failed to verify segment indexes; retrying at the next retention check");
            }
        }
    }

    /// Continues the audit of a segment, or begins one.
    pub(super) fn take_audit(&self, segment: &Arc<Segment>) -> io::Result<Box<IndexAudit>> {
        let state = self.settled_state();
        let mut derived = self.derived.lock();
        let generation = derived.generation;
        let is_current =
            |audit: &mut Box<IndexAudit>| Arc::ptr_eq(&audit.segment, segment) && audit.generation == generation;
        if let Some(audit) = derived.audit.take_if(is_current) {
            return Ok(audit);
        }
        let active = state.active_view(segment).map(|view| view.summary);
        let expected = active.or(segment.summary());
        let interval = state.config.index_interval_bytes;
        drop((derived, state));
        let files = [self.read_index(&segment.offset_index)?, self.read_index(&segment.time_index)?];
        let contents = files.each_ref().map(|file| file.as_deref().unwrap_or_default());
        Ok(Box::new(IndexAudit {
            segment: segment.clone(),
            generation,
            was_sealed: active.is_none(),
            // The active segment gets its files with its first entries.
            is_readable: active.is_some() || files.iter().all(Option::is_some),
            check: IndexCheck::new(segment.base_offset, interval, contents, expected),
            has_aborts: false,
            position: 0,
            next_offset: segment.base_offset,
        }))
    }

    /// Reads an index by its path, because an open handle hides a deletion. Returns `None` if it is lost.
    fn read_index(&self, slot: &FileSlot) -> io::Result<Option<Vec<u8>>> {
        read_optional_file(self.resources.disk().as_ref(), &slot.path(), MAX_INDEX_BYTES)
    }

    fn is_unchanged(&self, state: &State, audit: &IndexAudit) -> bool {
        self.check_writable(state).is_ok()
            && self.derived.lock().generation == audit.generation
            && state.contains(&audit.segment)
    }

    fn verify_sparse_indexes(&self, audit: &mut IndexAudit) -> Result<bool, ReadError> {
        let has_passed = |audit: &IndexAudit, state: &State| {
            let newest = state.active_view(&audit.segment).map_or(i64::MAX, |view| view.summary.max_timestamp);
            audit.is_readable
                && audit.check.has_passed(audit.was_sealed)
                && newest >= audit.check.builder.max_timestamp().0
        };
        if has_passed(audit, &self.state.lock()) {
            return Ok(false);
        }
        let _structure = self.structure.lock();
        let mut state = self.state.lock();
        if !self.is_unchanged(&state, audit) || !self.write_staged_for_checkpoint(&mut state)? {
            return Ok(false);
        }
        AllowedWait::Rebuild.run(|| audit.catch_up(state.expected(&audit.segment), &self.resources))?;
        if has_passed(audit, &state) {
            return Ok(false);
        }
        let segment = &audit.segment;
        let mut builder = audit.check.builder.clone();
        if Arc::ptr_eq(segment, &state.writer.segment) {
            AllowedWait::Rebuild.run(|| block_on(segment.replace_indexes(&builder)))?;
            state.writer.adopt_indexes(builder);
        } else {
            drop(state);
            builder.add_time();
            block_on(segment.replace_indexes(&builder))?;
            segment.set_summary(Some(builder.summary()));
        }
        Ok(true)
    }

    fn verify_txn_index(&self, audit: &IndexAudit) -> Result<bool, ReadError> {
        let segment = &audit.segment;
        let content = self.read_index(&segment.txn_index)?.unwrap_or_default();
        if segment.is_verified_txn_index(&content) {
            return Ok(false);
        }
        let end = if audit.was_sealed { self.state.lock().end_of(segment) } else { audit.next_offset };
        let needs_scan = audit.has_aborts || !content.is_empty();
        // The snapshots that a move has written do not know the transactions that began before the copied batches.
        let first = self.state.lock().first_base_offset();
        let begins_earlier = txn::decode_all(&content).any(|txn| txn.first_offset < first);
        let from = if begins_earlier { first } else { segment.base_offset };
        let scan = if needs_scan { Some(self.scan_txns(from..end)?) } else { None };
        let _structure = self.structure.lock();
        let state = self.state.lock();
        if !self.is_unchanged(&state, audit) || state.producers.missed_from.is_some() {
            return Ok(false);
        }
        let own = segment.base_offset..state.end_of(segment);
        // Appends wait, so that the active segment's index stays as it is.
        let _appends = Arc::ptr_eq(segment, &state.writer.segment).then_some(state);
        AllowedWait::Rebuild.run(|| self.correct_txn_index(audit, content, scan, end, own))
    }

    /// Makes the index of the segment with the offsets `own` agree with a scan up to `end`.
    fn correct_txn_index(
        &self,
        audit: &IndexAudit,
        content: Vec<u8>,
        scan: Option<TxnScan>,
        end: i64,
        own: Range<i64>,
    ) -> Result<bool, ReadError> {
        let segment = &audit.segment;
        let content = if audit.was_sealed { content } else { self.read_index(&segment.txn_index)?.unwrap_or_default() };
        let listed: Vec<_> = txn::decode_all(&content).collect();
        let mut aborted = scan.as_ref().map_or(Vec::new(), |scan| scan.aborted(own.start, &Listed::new(&listed)));
        if end < own.end && block_on(segment.read_trusted_txns(&(end..i64::MAX), &mut aborted)).is_none() {
            // The entries added since the scan are not certain. Those from now on will be.
            segment.trust_txns_from(own.end)?;
            return Ok(false);
        }
        let expected = txn::encode_all(&aborted);
        if content != expected {
            block_on(segment.txn_index.replace(&expected))?;
            segment.set_has_txns();
        }
        segment.set_verified_txns(&aborted);
        if let Some(mut scan) = scan
            && audit.was_sealed
        {
            scan.trim(end);
            self.derived.lock().verified = (scan.len() <= MAX_SCAN_ENTRIES).then(|| Box::new(scan));
        }
        Ok(content != expected)
    }

    /// Scans `offsets`, starting where the open transactions are known.
    fn scan_txns(&self, offsets: Range<i64>) -> Result<TxnScan, ReadError> {
        let first = self.state.lock().first_base_offset();
        let verified = self.derived.lock().verified.take();
        let verified = verified.filter(|scan| (first..=offsets.start).contains(&scan.offsets.end));
        let mut scan = verified.map_or_else(|| TxnScan::new(first), |scan| *scan);
        let snapshots: Vec<i64> = self.state.lock().snapshots.range(..=offsets.start).rev().copied().collect();
        let from = scan.offsets.end;
        for offset in snapshots.into_iter().take_while(|offset| *offset >= from && *offset > first) {
            let disk = self.resources.disk().as_ref();
            if let Some(producers) = files::read_snapshot(disk, &self.dir, offset, &mut LoadPermit::default())? {
                let open = producers.iter().filter_map(|(id, producer)| Some((id, producer.txn_first_offset?)));
                let later = TxnScan::before(offset, open.collect(), first);
                if later.offsets.end >= from {
                    scan = later;
                }
                break;
            }
        }
        while scan.offsets.end < offsets.end {
            block_on(self.extend_scan(&mut scan, offsets.end))?;
            scan.trim(offsets.start);
        }
        Ok(scan)
    }

    /// Takes over what the batches of a whole copy do not show: how far they are compacted, the producers of deleted
    /// ones, and the transactions whose markers are above the high watermark. Neither log may change meanwhile. Blocks.
    pub fn inherit_state(&self, original: &Log) {
        debug_assert_eq!(self.log_end_offset(), original.log_end_offset(), "a copy ends where its original does");
        let producers = original.state.lock().producers.uncharged_copy();
        let first_dirty = original.first_dirty_offset();
        let _structure = self.structure.lock();
        let mut state = self.state.lock();
        state.first_dirty = first_dirty;
        if producers.missed_from.is_none() {
            state.set_producers(producers, &self.resources);
            state.durable_snapshot = -1;
        }
    }

    /// Takes the place of the log that this one was copied from, which accepts no further change. Retention may have
    /// advanced its start offset since the copy. Blocks.
    pub fn succeed(&self, original: &Log) {
        original.state.lock().closed = true;
        self.inherit_state(original);
        let mut state = self.state.lock();
        state.start = state.start.max(original.log_start_offset());
        self.publish(&state);
    }

    /// Replays the producer state again if it has missed batches that are now intact or deleted. Blocks.
    pub(super) fn on_repaired(&self, intact: Range<i64>) {
        let is_due = |state: &State| {
            state
                .producers
                .missed_from
                .is_some_and(|offset| intact.contains(&offset) || offset < state.first_base_offset())
                && self.check_writable(state).is_ok()
        };
        if !is_due(&self.state.lock()) {
            return;
        }
        let structure = self.structure.lock();
        let is_still_due = is_due(&self.state.lock());
        if is_still_due && let Err(error) = self.replay_producers() {
            tracing::warn!(log = %self.name, %error, "failed to rebuild producer state after a repair; retrying at the next retention check");
            self.state.lock().segment_at(intact.start).set_suspect_indexes(true);
            return;
        }
        drop(structure);
        // The replay may have met further damage. Producers wait only while the log counts as damaged.
        self.suspect_missed_batches();
    }

    fn suspect_missed_batches(&self) {
        let missed_from = self.state.lock().producers.missed_from;
        if let Some(offset) = missed_from {
            self.suspect(offset);
        }
    }

    fn replay_producers(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        self.write_all_staged(&mut state)?;
        let before = LogFiles::of(&self.resources, &self.dir, &state);
        drop(state);
        let mut producers = before.producers(i64::MAX)?;
        let mut state = self.state.lock();
        self.write_all_staged(&mut state)?;
        let now = LogFiles::of(&self.resources, &self.dir, &state);
        AllowedWait::Rebuild.run(|| now.replay(&mut producers, before.end, i64::MAX, &mut LoadPermit::default()))?;
        // Entries written meanwhile came from the incomplete state.
        state.segments().for_each(|segment| segment.distrust_txns());
        state.writer.segment.trust_txns_from(state.end)?;
        state.producers = producers;
        state.durable_snapshot = -1;
        Ok(())
    }
}
