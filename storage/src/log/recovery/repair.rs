//! Segment repair: rewrites a sealed segment with batches from other replicas, and with its own intact ones
//! ([`holes`]).
//!
//! The new segment is written next to the old one and swapped in like a compacted segment (see
//! [`crate::log::cleanup::compaction`]), so a crash leaves one or the other. Reads continue meanwhile. The old files
//! are removed after the delete delay.

mod end;
mod holes;
mod unplaced;

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use goatq_protocol::record::{BATCH_HEADER_LEN, Batch};

use crate::io::block_on::block_on;
use crate::log::epochs::Epochs;
use crate::log::{AbortedTxn, Log, damage};
use crate::{
    error::LogError,
    segment::{
        Segment,
        condition::Hole,
        cursor::Expected,
        format::Suffix,
        writer::{IndexBuilder, SegmentWriter},
    },
};

/// Size of the output buffer.
const WRITE_BYTES: usize = 1 << 20;

/// A segment repair in progress. A log has at most one at a time, and is not compacted meanwhile. Dropping it
/// unfinished leaves the log unchanged.
#[derive(Debug)]
pub struct SegmentRepair {
    log: Arc<Log>,
    corrupt: Arc<Segment>,
    expected: Expected,
    holes: Vec<Hole>,
    /// End offset of the new segment. It is below the corrupt one's if that stood for several missing segments.
    end: i64,
    /// The offset up to which the caller adds batches.
    wanted_end: i64,
    /// The offset after the last written batch.
    written_end: i64,
    /// The CRC of that batch.
    last_crc: Option<u32>,
    /// The end of the last hole that stays.
    unfilled_end: Option<i64>,
    skipped_offsets: u64,
    /// The epochs of the written batches.
    epochs: Epochs,
    has_other_epochs: bool,
    /// The lowest first dirty offset of the sources.
    first_dirty: i64,
    /// The last bytes of the new segment, which are not in its file yet.
    buffer: Vec<u8>,
    aborted: Vec<AbortedTxn>,
    /// The producers in `aborted`, each with the epoch of its last written batch.
    producer_epochs: BTreeMap<i64, Option<i16>>,
    out: SegmentWriter,
    /// Bounds the copy of a whole segment from a replica that has compacted less. Compaction itself can grow a segment
    /// past 2 GiB, where only its index ends.
    max_bytes: u64,
    next_offset: i64,
    /// The change counter at the log's last truncation.
    truncated_at: u64,
    /// Whether each batch must begin where the last one ended.
    dense: bool,
    finished: bool,
}

/// A guard that pauses compaction of a log until dropped.
#[derive(Debug)]
pub struct CompactionPause(Arc<Log>);

impl Drop for CompactionPause {
    fn drop(&mut self) {
        self.0.compaction_pauses.fetch_sub(1, Ordering::AcqRel);
    }
}

/// Set while a segment of the log is being repaired.
#[derive(Debug, Default)]
pub(in crate::log) struct RepairFlag(AtomicBool);

impl RepairFlag {
    pub(in crate::log) fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Log {
    /// Pauses compaction, so that the log changes only at its ends, by appends, truncation and deletion. Blocks until a
    /// running compaction has stopped.
    pub fn hold_compaction(self: &Arc<Self>) -> CompactionPause {
        self.compaction_pauses.fetch_add(1, Ordering::AcqRel);
        let _no_compaction = self.compaction.lock();
        CompactionPause(self.clone())
    }

    /// Returns whether compaction is paused.
    pub(in crate::log) fn is_compaction_paused(&self) -> bool {
        self.is_damaged() || self.repairing.is_set() || self.compaction_pauses.load(Ordering::Acquire) > 0
    }

    /// A repair stays clear of the reserve, at which the directory's other logs stop taking records.
    fn check_room_for_repair(&self, bytes: u64) -> io::Result<()> {
        if self.health().can_spare(bytes) {
            return Ok(());
        }
        let dir = self.health().path().display();
        let reason = format!("the repair needs {bytes} bytes in {dir} beyond twice the disk reserve; free some space");
        Err(io::Error::new(io::ErrorKind::StorageFull, reason))
    }

    /// Starts repairing the sealed segment at `base_offset`. Returns `None` if there is no such segment or another
    /// repair is in progress. Blocks until a running compaction finishes.
    ///
    /// # Errors
    /// Returns an error if the log is closed or has failed, or if the replacement has no room or cannot be created.
    pub fn begin_repair(self: &Arc<Self>, base_offset: i64, now_ms: i64) -> Result<Option<SegmentRepair>, LogError> {
        let _no_compaction = self.compaction.lock();
        let (corrupt, end, expected, config, (truncated_at, start)) = {
            let state = self.settled_state();
            self.check_writable(&state)?;
            let ends = state.segments().skip(1).map(|segment| segment.base_offset);
            let found = state.sealed.values().zip(ends).find(|(segment, _)| segment.base_offset == base_offset);
            let Some((segment, end)) = found else { return Ok(None) };
            (segment.clone(), end, state.expected(segment), state.config.clone(), (state.truncated_at, state.start))
        };
        let needed = corrupt.size().max(corrupt.condition.lock().repair_bytes);
        self.check_room_for_repair(needed)?;
        let aborted = block_on(self.listed_txns(base_offset..end));
        if self.repairing.0.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let segment = Segment::new(&self.resources.files, &self.dir, base_offset, 0, Suffix::Cleaned);
        let builder = IndexBuilder::new(base_offset, config.index_interval_bytes);
        let out = SegmentWriter::new(Arc::new(segment), builder, (0, 0), now_ms);
        // No replica serves records below the log start offset.
        let next_offset = base_offset.max(start);
        let log = self.clone();
        let dense = !self.config().cleanup_policy.compact;
        let holes = corrupt.condition.lock().holes.clone();
        let segment_repair = SegmentRepair {
            log,
            max_bytes: corrupt.size() + i32::MAX as u64,
            corrupt,
            expected,
            holes,
            end,
            wanted_end: end,
            written_end: base_offset,
            last_crc: None,
            unfilled_end: None,
            skipped_offsets: 0,
            epochs: Epochs::default(),
            has_other_epochs: false,
            first_dirty: i64::MAX,
            buffer: Vec::new(),
            producer_epochs: aborted.iter().map(|txn| (txn.producer_id, None)).collect(),
            aborted,
            out,
            next_offset,
            truncated_at,
            dense,
            finished: false,
        };
        segment_repair.out.segment.remove().map_err(LogError::Io)?;
        segment_repair.out.segment.log.get_or_create().and_then(|file| file.truncate(0)).map_err(LogError::Io)?;
        Ok(Some(segment_repair))
    }
}

impl SegmentRepair {
    /// Returns the next offset to fetch. It equals the [end](Self::end) once all batches have been added.
    pub fn next_offset(&self) -> i64 {
        self.next_offset
    }

    /// Accepts gaps between batches, for a log that [`Log::thin`] may have rewritten.
    pub fn allow_gaps(&mut self) {
        self.dense = false;
    }

    /// Returns the segment's end offset.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Adds batches fetched from another replica, starting at [`Self::next_offset`]. They keep their offsets and
    /// epochs, and their CRCs must already be verified. Batches past the end of the segment are ignored. Blocks.
    ///
    /// # Errors
    /// Returns an error if the batches do not continue at the expected offset or cannot be written.
    pub fn add(&mut self, batches: &[Batch]) -> io::Result<()> {
        let limit = self.log.config().segment_limit();
        for batch in batches {
            let header = batch.header();
            if header.next_offset() <= self.next_offset {
                continue;
            }
            if header.base_offset >= self.wanted_end {
                self.next_offset = self.next_offset.max(self.wanted_end);
                break;
            }
            if let Some(end) = self.end_before(batch, limit) {
                self.end = end;
                self.wanted_end = end;
                self.next_offset = end;
                break;
            }
            // The first batch may start below the log start offset.
            let is_first = self.out.size() == 0 && (self.written_end..=self.next_offset).contains(&header.base_offset);
            let fits = (is_first || header.base_offset >= self.next_offset) && header.next_offset() <= self.end;
            if !fits || (self.dense && !is_first && header.base_offset != self.next_offset) {
                let from = header.base_offset;
                let to = header.next_offset();
                let next = self.next_offset;
                let end = self.end;
                return Err(io::Error::other(format!(
                    "segment repair received a batch with offsets {from}..{to}, expected the next batch of \
                 {next}..{end}"
                )));
            }
            self.epochs.assign_trusted(header.partition_leader_epoch, header.base_offset);
            self.write(batch)?;
        }
        Ok(())
    }

    fn write(&mut self, batch: &Batch) -> io::Result<()> {
        let header = batch.header();
        // Zeros keep an unfilled hole from looking like a gap of compaction.
        let zeros = if self.unfilled_end > Some(self.written_end) { BATCH_HEADER_LEN } else { 0 };
        let position = self.out.size() + zeros as u64;
        if !self.can_address(header.last_offset()) || position + batch.size() as u64 > self.max_bytes {
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, "the batches do not fit in one segment"));
        }
        if zeros > 0 {
            self.out.end_times();
        }
        self.buffer.resize(self.buffer.len() + zeros, 0);
        batch.chunks().into_iter().for_each(|chunk| self.buffer.extend_from_slice(chunk));
        self.out.record_written(position, header)?;
        self.producer_epochs.entry(header.producer_id).and_modify(|epoch| *epoch = Some(header.producer_epoch));
        self.epochs.assign(header.partition_leader_epoch, header.base_offset);
        // Epochs that were rebuilt while the oldest records were missing do not cover those.
        let is_uncovered = self.log.topic_id().is_some() && self.expected.epoch_at(header.base_offset).is_none();
        self.has_other_epochs |= is_uncovered || self.expected.contradicts_epoch(header);
        (self.next_offset, self.written_end) = (header.next_offset(), header.next_offset());
        self.last_crc = Some(header.crc);
        if self.buffer.len() >= WRITE_BYTES { self.flush() } else { Ok(()) }
    }

    /// Fails unless `bytes` more fit. The size of missing batches is unknown, so the next repair then waits until it
    /// can get twice as far, or write a whole segment.
    fn check_room(&self, bytes: u64) -> io::Result<()> {
        self.log.check_room_for_repair(bytes).inspect_err(|_| {
            let needed = self.out.size() + bytes;
            let limit = self.log.config().segment_limit();
            self.corrupt.condition.lock().repair_bytes = needed.max(limit.min(2 * needed));
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        let health = self.log.health();
        let len = self.buffer.len() as u64;
        self.check_room(len)?;
        self.out.segment.log.get()?.write_at(&[IoSlice::new(&self.buffer)], self.out.size() - len)?;
        health.appended(len);
        self.buffer.clear();
        Ok(())
    }

    /// Replaces the corrupt segment with the added batches. Returns false if that segment no longer exists. Blocks.
    ///
    /// # Errors
    /// Returns an error if batches are missing or the files cannot be replaced.
    pub fn finish(mut self, now_ms: i64) -> Result<bool, LogError> {
        if self.next_offset < self.end {
            let next = self.next_offset;
            let end = self.end;
            return Err(LogError::Io(io::Error::other(format!(
                "segment repair is incomplete: offsets {next}..{end} are missing"
            ))));
        }
        self.close_gap()?;
        self.flush()?;
        self.out.seal().map_err(LogError::Io)?;
        self.aborted.retain(|txn| txn.last_offset < self.end);
        if self.corrupt.has_txns() {
            self.out.segment.add_aborted(&self.aborted).map_err(LogError::Io)?;
        }
        if self.unfilled_end.is_some() {
            let mut condition = self.out.segment.condition.lock();
            (condition.is_suspect, condition.is_damaged) = (true, true);
        }
        self.lower_first_dirty()?;
        self.anchor_missing()?;
        let group = [(self.corrupt.clone(), self.end)];
        let replaced = self.log.replace_segments(&group, &self.out.segment, self.truncated_at, now_ms);
        // If the directory was poisoned in mid-swap, the next startup needs the new segment.
        self.finished = replaced.is_ok() || self.log.health().is_poisoned();
        let replaced = replaced.map_err(LogError::Io)?;
        if replaced {
            self.on_replaced()?;
            self.log.on_repaired(self.corrupt.base_offset..self.end);
        }
        Ok(replaced)
    }

    /// Has the batches compacted that their source had not. Comes before the swap, so that no crash can skip it.
    fn lower_first_dirty(&self) -> io::Result<()> {
        let mut state = self.log.state.lock();
        let dirty_from = self.first_dirty.max(self.corrupt.base_offset).max(state.start);
        if state.closed || state.first_dirty <= dirty_from {
            return Ok(());
        }
        state.first_dirty = dirty_from;
        drop(state);
        self.log.checkpoints.lower_first_dirty(&self.log.name, dirty_from)
    }

    fn on_replaced(&self) -> io::Result<()> {
        let log = &self.log;
        let segment = &self.out.segment;
        let _structure = log.structure.lock();
        let mut state = log.state.lock();
        if !state.contains(segment) || state.truncated_at != self.truncated_at {
            return Ok(());
        }
        state.uncleanable = None;
        let rest = self.end..self.expected.end_offset;
        if !rest.is_empty() {
            state.sealed.insert(rest.start, damage::placeholder(&log.resources, &log.dir, rest));
        }
        drop(state);
        if let Err(error) = self.accept_last_gap() {
            log.suspect_segment(segment);
            return Err(error);
        }
        log.wake();
        let is_repaired = self.corrupt.condition.lock().is_damaged && self.unfilled_end.is_none();
        let mut counts = log.resources.damage.lock();
        counts.repaired += u64::from(is_repaired && self.skipped_offsets == 0);
        counts.skipped_offsets += self.skipped_offsets;
        drop(counts);
        log.publish_damage(segment.base_offset);
        if self.has_other_epochs {
            let corrected = log.correct_epochs(segment, &self.epochs, self.end);
            // The batches that were kept agreed with the wrong epochs.
            log.suspect_segment(segment);
            corrected?;
        }
        Ok(())
    }
}

impl Drop for SegmentRepair {
    fn drop(&mut self) {
        if !self.finished {
            // If the removal fails, the next startup cleans up.
            let _ = self.out.segment.remove();
        }
        self.log.repairing.0.store(false, Ordering::Release);
    }
}
