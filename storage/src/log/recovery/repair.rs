//! Segment repair: replaces a corrupt sealed segment with batches fetched from another replica.
//!
//! The new segment is written next to the old one and swapped in like a compacted segment (see
//! [`crate::log::cleanup::compaction`]), so a crash leaves one or the other. Reads continue meanwhile. The old files
//! are removed after the delete delay.

use std::{
    io::{self, IoSlice},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use goatq_protocol::record::Batch;

use crate::log::{AbortedTxn, Log};
use crate::{
    error::LogError,
    segment::{
        Segment,
        format::Suffix,
        writer::{IndexBuilder, SegmentWriter},
    },
};

/// A segment repair in progress. A log has at most one at a time, and is not compacted meanwhile. Dropping it
/// unfinished leaves the log unchanged.
#[derive(Debug)]
pub struct SegmentRepair {
    log: Arc<Log>,
    corrupt: Arc<Segment>,
    /// End offset of the corrupt segment.
    end: i64,
    aborted: Vec<AbortedTxn>,
    out: SegmentWriter,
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
    /// running compaction finishes.
    pub fn hold_compaction(self: &Arc<Self>) -> CompactionPause {
        let _no_compaction = self.compaction.lock();
        self.compaction_pauses.fetch_add(1, Ordering::AcqRel);
        CompactionPause(self.clone())
    }

    /// Returns whether compaction is paused.
    pub(in crate::log) fn is_compaction_paused(&self) -> bool {
        self.repairing.is_set() || self.compaction_pauses.load(Ordering::Acquire) > 0
    }

    /// Starts repairing the sealed segment at `base_offset`. Returns `None` if there is no such segment or another
    /// repair is in progress. Blocks until a running compaction finishes.
    ///
    /// # Errors
    /// Returns an error if the log is closed or has failed, or if the replacement file cannot be created.
    pub fn begin_repair(self: &Arc<Self>, base_offset: i64, now_ms: i64) -> Result<Option<SegmentRepair>, LogError> {
        let _no_compaction = self.compaction.lock();
        let (corrupt, end, config, (truncated_at, start)) = {
            let state = self.state.lock();
            self.check_writable(&state)?;
            let ends = state.segments().skip(1).map(|segment| segment.base_offset);
            let found = state.sealed.values().zip(ends).find(|(segment, _)| segment.base_offset == base_offset);
            let Some((segment, end)) = found else { return Ok(None) };
            (segment.clone(), end, state.config.clone(), (state.truncated_at, state.start))
        };
        let aborted = self.aborted_in(base_offset, end).map_err(|error| LogError::Io(io::Error::other(error)))?;
        if self.repairing.0.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let segment = Segment::new(&self.resources.files, &self.dir, base_offset, 0, Suffix::Cleaned);
        let builder = IndexBuilder::new(base_offset, config.index_interval_bytes);
        let out = SegmentWriter::new(Arc::new(segment), builder, (0, 0), now_ms);
        // No replica serves records below the log start offset.
        let next_offset = base_offset.max(start);
        let (log, dense) = (self.clone(), !self.config().cleanup_policy.compact);
        let segment_repair =
            SegmentRepair { log, corrupt, end, aborted, out, next_offset, truncated_at, dense, finished: false };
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
        let file = self.out.segment.log.get_or_create()?;
        for batch in batches {
            let header = batch.header();
            if header.next_offset() <= self.next_offset {
                continue;
            }
            if header.base_offset >= self.end {
                self.next_offset = self.end;
                break;
            }
            // The first batch may start below the log start offset.
            let is_first = self.out.size() == 0 && header.base_offset <= self.next_offset;
            let fits = (is_first || header.base_offset >= self.next_offset) && header.next_offset() <= self.end;
            if !fits || (self.dense && !is_first && header.base_offset != self.next_offset) {
                let (from, to) = (header.base_offset, header.next_offset());
                let (next, end) = (self.next_offset, self.end);
                return Err(io::Error::other(format!(
                    "segment repair received a batch with offsets {from}..{to}, expected the next batch of \
                 {next}..{end}"
                )));
            }
            let position = self.out.size();
            let chunks = batch.chunks();
            let slices: Vec<IoSlice<'_>> = chunks.iter().map(|chunk| IoSlice::new(chunk)).collect();
            file.write_at(&slices, position)?;
            self.out.record_written(position, header)?;
            self.next_offset = header.next_offset();
        }
        Ok(())
    }

    /// Replaces the corrupt segment with the added batches. Returns false if that segment no longer exists. Blocks.
    ///
    /// # Errors
    /// Returns an error if batches are missing or the files cannot be replaced.
    pub fn finish(mut self, now_ms: i64) -> Result<bool, LogError> {
        if self.next_offset < self.end {
            let (next, end) = (self.next_offset, self.end);
            return Err(LogError::Io(io::Error::other(format!(
                "segment repair is incomplete: offsets {next}..{end} are missing"
            ))));
        }
        self.out.seal().map_err(LogError::Io)?;
        if self.corrupt.has_txns() {
            self.out.segment.add_aborted(&self.aborted).map_err(LogError::Io)?;
        }
        let group = [(self.corrupt.clone(), self.end)];
        let replaced = self.log.replace_segments(&group, &self.out.segment, self.truncated_at, now_ms);
        // If the directory was poisoned in mid-swap, the next startup needs the new segment.
        self.finished = replaced.is_ok() || self.log.health().is_poisoned();
        let replaced = replaced.map_err(LogError::Io)?;
        if replaced {
            self.log.state.lock().uncleanable = None;
        }
        Ok(replaced)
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
