//! Plans reads by offset: selects the segment and the bounds. The data comes from the tail cache or from
//! [`slice`].

pub(super) mod range;
pub(super) mod slice;
pub(super) mod times;

use std::io;
use std::sync::{Arc, atomic::Ordering};

use super::state::State;
use super::{Log, LogResources, LogSlice};
use crate::{
    config::LogConfig,
    error::ReadError,
    segment::{
        Segment,
        reader::{Range, Reader},
    },
};
use slice::{PendingRead, ReadTarget};

impl Log {
    pub(super) fn plan_read(
        self: &Arc<Self>,
        Range { offset, upper_bound, max_bytes, min_one_batch }: Range,
        first_offset: impl FnOnce(&State) -> i64,
    ) -> Result<LogSlice, ReadError> {
        let mut state = self.state.lock();
        check_range(&state, first_offset(&state), offset)?;
        state.tail.record_read(&self.resources.tails);
        let upper_bound = upper_bound.min(state.end);
        if offset >= upper_bound {
            return Ok(LogSlice::memory(Vec::new(), 0));
        }
        let pinned = state.pinned();
        state.tail.trim(&self.resources.tails, pinned);
        if let Some((chunks, len)) = state.tail.read(offset, max_bytes, upper_bound, min_one_batch, pinned) {
            self.resources.reads.tail.fetch_add(len as u64, Ordering::Relaxed);
            return Ok(LogSlice::memory(chunks, len).partial(state.tail.exceeds(offset, upper_bound, len)));
        }
        let upper_bound = upper_bound.min(state.written);
        let range = Range { offset, upper_bound, max_bytes, min_one_batch };
        let pending = self.pending(&state, range);
        let ends_with_segment = pending.target.expected.end_offset < upper_bound;
        Ok(LogSlice::disk(pending).partial(ends_with_segment))
    }

    /// Replans a disk read against the current segments.
    pub(super) fn plan_disk_read(self: Arc<Self>, range: Range) -> Result<PendingRead, ReadError> {
        let state = self.state.lock();
        check_range(&state, state.start, range.offset)?;
        Ok(self.pending(&state, range))
    }

    fn pending(self: &Arc<Self>, state: &State, range: Range) -> PendingRead {
        let segment = state.segment_at(range.offset);
        PendingRead { log: self.clone(), range, target: read_target(state, segment), io: None }
    }

    /// Returns the segment in which to continue a read that found nothing in `segment`: the next one or, if compaction
    /// has replaced `segment`, the one that now covers `offset`.
    pub(super) fn next_read_target(&self, segment: &Arc<Segment>, offset: i64) -> Option<ReadTarget> {
        let state = self.state.lock();
        let live = Arc::ptr_eq(&state.segment_at(segment.base_offset), segment);
        let next = if live { state.segment_after(segment.base_offset)? } else { state.segment_at(offset) };
        Some(read_target(&state, next))
    }
}

impl LogResources {
    pub(super) fn reader<'a>(&'a self, config: &LogConfig) -> Reader<'a> {
        Reader {
            blocks: &self.blocks,
            rebuilds: &self.index_rebuilds,
            interval: config.index_interval_bytes,
            max_decompressed: config.max_decompressed_bytes,
            io: None,
        }
    }
}

/// Call it after a read from disk too: the read may have missed staged records, or opened the files of another log.
pub(super) fn check_not_abandoned(state: &State) -> Result<(), ReadError> {
    if state.abandoned {
        return Err(io::Error::new(io::ErrorKind::NotFound, "the log has been moved or deleted").into());
    }
    Ok(())
}

fn check_range(state: &State, first_offset: i64, offset: i64) -> Result<(), ReadError> {
    check_not_abandoned(state)?;
    if offset < first_offset || offset > state.end {
        return Err(ReadError::OutOfRange { offset, start: state.start, end: state.end });
    }
    Ok(())
}

fn read_target(state: &State, segment: Arc<Segment>) -> ReadTarget {
    ReadTarget { view: state.active_view(&segment), expected: state.expected(&segment), segment }
}
