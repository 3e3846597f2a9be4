//! Reads by offset, in two steps. This module plans a read under the log's lock: it takes the batches from the tail
//! cache, or selects their segment. [`slice`] completes it, with [`disk`] if necessary. The result is [`batches`],
//! unless [`view`] finds that the log has changed in between.

pub(super) mod batches;
pub(super) mod disk;
pub(super) mod range;
pub(super) mod slice;
pub(super) mod times;
pub(super) mod view;

use std::sync::{Arc, atomic::Ordering};

use super::state::State;
use super::{Log, LogResources, LogSlice};
use crate::{
    cache::files::abandoned,
    config::LogConfig,
    error::ReadError,
    segment::{
        Segment,
        reader::{Range, Reader},
    },
};
use batches::Batches;
use disk::{PendingRead, ReadTarget};
use slice::Content;
use view::LogView;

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
        let view = LogView { log: self.clone(), version: self.version_of(&state) };
        if offset >= upper_bound {
            return Ok(LogSlice::new(view, offset, Batches::new(Vec::new(), offset).into(), false));
        }
        let pinned = state.pinned();
        state.tail.trim(&self.resources.tails, pinned);
        if let Some(read) = state.tail.read(offset, max_bytes, upper_bound, min_one_batch, pinned) {
            self.resources.reads.tail.fetch_add(read.len as u64, Ordering::Relaxed);
            drop(state);
            let batches = Batches::new(read.chunks, read.next_offset);
            return Ok(LogSlice::new(view, offset, batches.into(), read.is_partial));
        }
        let upper_bound = upper_bound.min(state.written);
        let range = Range { offset, upper_bound, max_bytes, min_one_batch };
        let pending = self.pending(&state, range);
        let ends_with_segment = pending.target.expected.end_offset < upper_bound;
        Ok(LogSlice::new(view, offset, Content::Disk(Box::new(pending)), ends_with_segment))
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

fn check_not_abandoned(state: &State) -> Result<(), ReadError> {
    if state.abandoned {
        return Err(abandoned().into());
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
    ReadTarget {
        view: state.active_view(&segment),
        expected: state.expected(&segment),
        truncated_at: state.truncated_at,
        segment,
    }
}
