//! Deletes from the start of a log: retention by time and size, DeleteRecords, and the delayed removal of files.

use std::{collections::VecDeque, io, sync::Arc};

use crate::config::LogConfig;
use crate::error::LogError;
use crate::io::block_on::block_on;
use crate::io::{is_out_of_descriptors, unless_exhausted};
use crate::log::recovery::start_marker;
use crate::log::state::{DeletedSegment, State};
use crate::log::{Log, Retained};
use crate::segment::Segment;
use crate::segment::reader::View;
use crate::segment::writer::AppendSummary;

/// A timestamp that is no further ahead than this is not from the future.
const CLOCK_SKEW_MS: i64 = 30_000;

/// A snapshot of the log state that retention needs.
struct RetentionView {
    config: Arc<LogConfig>,
    /// All segments with their end offsets. The last one is active.
    segments: Vec<(Arc<Segment>, i64)>,
    start: i64,
    end: i64,
    size: u64,
    /// The active segment.
    active: View,
    /// Offset of the newest durable producer snapshot.
    snapshot: i64,
}

impl RetentionView {
    /// Returns how many of the oldest segments can be deleted.
    fn expired(&self, log: &Log, now_ms: i64, high_watermark: i64) -> Result<usize, LogError> {
        let retention_bytes = self.config.retention_bytes;
        let is_due = |index, following_bytes| {
            let by_size = u64::try_from(retention_bytes).is_ok_and(|retained| following_bytes >= retained);
            Ok(self.config.cleanup_policy.delete && (by_size || self.too_old(log, index, now_ms)?))
        };
        let committed = self.segments.iter().take_while(|(_, end)| *end <= high_watermark).count();
        let has_empty_active = self.segments.last().is_some_and(|(segment, _)| segment.size() == 0);
        self.count_due(committed.min(self.segments.len() - usize::from(has_empty_active)), is_due)
    }

    /// Counts the oldest segments, at most `limit`, that are below the log start or due. `is_due` gets a segment's
    /// index and the bytes that follow it.
    fn count_due(
        &self,
        limit: usize,
        is_due: impl Fn(usize, u64) -> Result<bool, LogError>,
    ) -> Result<usize, LogError> {
        let mut following_bytes = self.size;
        for (index, (segment, end)) in self.segments[..limit].iter().enumerate() {
            following_bytes = following_bytes.saturating_sub(segment.size());
            if *end > self.start && !is_due(index, following_bytes)? {
                return Ok(index);
            }
        }
        Ok(limit)
    }

    /// Returns the log start offset without the oldest `count` segments.
    fn end_of_oldest(&self, count: usize) -> i64 {
        self.segments[..count].last().map_or(self.start, |(_, end)| self.start.max(*end))
    }

    /// Like [`Self::expired`], but checks that no segment is missing after the expired ones, and that none of them has
    /// records that must stay. Needs the structure lock to be free.
    fn checked_expired(&self, log: &Log, now_ms: i64, high_watermark: i64) -> Result<usize, LogError> {
        let count = self.expired(log, now_ms, high_watermark)?;
        if self.segments[..count].iter().any(|(segment, _)| log.suspect_overlap(segment, self.end_of_oldest(count))) {
            return Ok(0);
        }
        for (segment, end) in self.segments[..count].iter().rev() {
            if *end <= self.start || log.has_intact_end(segment)? {
                break;
            }
        }
        if log.is_damaged() { self.expired(log, now_ms, high_watermark) } else { Ok(count) }
    }

    fn too_old(&self, log: &Log, index: usize, now_ms: i64) -> Result<bool, LogError> {
        let retention_ms = self.config.retention_ms;
        Ok(retention_ms >= 0 && self.is_older(log, index, now_ms.saturating_sub(retention_ms), now_ms)?)
    }

    fn is_older(&self, log: &Log, index: usize, cutoff_ms: i64, now_ms: i64) -> Result<bool, LogError> {
        // The age of missing records is unknown, so a damaged segment expires with the next sound one.
        let mut later = self.segments[index..].iter().map(|(segment, _)| segment);
        let Some(segment) = later.find(|segment| segment.condition.lock().is_sound()) else { return Ok(false) };
        let is_active = Arc::ptr_eq(segment, &self.active.segment);
        let reader = log.resources.reader(&self.config);
        let view = if is_active { self.active.clone() } else { block_on(reader.view(segment))? };
        Ok(block_on(reader.is_older(&view, cutoff_ms, now_ms))?)
    }
}

impl Log {
    /// Advances the log start offset, for DeleteRecords or to follow the leader, and returns the resulting value. The
    /// next [`Self::retain`] deletes the segments below it. The change survives a restart only once the directory has
    /// written its checkpoint.
    pub fn advance_start_offset(&self, offset: i64, high_watermark: i64) -> Result<i64, LogError> {
        self.advance_start(&mut self.settled_state(), offset, high_watermark)
    }

    fn advance_start(&self, state: &mut State, offset: i64, high_watermark: i64) -> Result<i64, LogError> {
        self.check_writable(state)?;
        let limit = high_watermark.min(state.end);
        if offset > limit {
            return Err(LogError::OutOfRange { offset, start: state.start, end: limit });
        }
        if offset > state.start {
            state.start = offset;
            state.first_dirty = state.first_dirty.max(offset);
            self.publish(state);
        }
        Ok(state.start)
    }

    /// Makes retention keep the segments from `offset` on, instead of those that an earlier call named. This also
    /// binds a run of [`Self::retain`] that has begun, unless it has already moved the log start offset.
    pub fn keep_from(&self, offset: i64) {
        self.state.lock().kept_from = offset;
    }

    /// Deletes segments past the retention time or size or below the log start, up to the high watermark. Segments
    /// whose records carry no timestamps age from their last append. Blocks.
    pub fn retain(&self, now_ms: i64, high_watermark: i64) -> Result<Retained, LogError> {
        self.verify_suspect_indexes();
        // This may scan segments, so it first runs without the structure lock. The second run reports any error.
        if let Ok(0) = self.retention_view()?.checked_expired(self, now_ms, high_watermark) {
            return Ok(Retained::default());
        }
        if let Some(retained) = self.try_retain(now_ms, high_watermark, false)? {
            return Ok(retained);
        }
        self.checkpoint_after_writes(now_ms)?;
        Ok(self.try_retain(now_ms, high_watermark, true)?.unwrap_or_default())
    }

    /// Returns the offset up to which [`Self::retain`] would delete with these limits in place of the log's own,
    /// whatever its cleanup policy. Blocks.
    pub fn expired_end(
        &self,
        retention_ms: i64,
        retention_bytes: i64,
        now_ms: i64,
        limit: i64,
    ) -> Result<i64, LogError> {
        let mut view = self.retention_view()?;
        let config = Arc::make_mut(&mut view.config);
        (config.retention_ms, config.retention_bytes, config.cleanup_policy.delete) =
            (retention_ms, retention_bytes, true);
        Ok(view.end_of_oldest(view.checked_expired(self, now_ms, limit)?))
    }

    /// Returns the end of the sealed segments that are older than `lag_ms`, or that `lag_bytes` follow. A negative
    /// limit does not apply. A segment from the future counts too, so that it holds up no later one. Blocks.
    pub fn lagged_end(&self, lag_ms: i64, lag_bytes: i64, now_ms: i64) -> Result<i64, LogError> {
        let view = self.retention_view()?;
        let is_due = |index, following_bytes| {
            let is_before = |time_ms| view.is_older(self, index, time_ms, now_ms);
            Ok(u64::try_from(lag_bytes).is_ok_and(|lag| following_bytes >= lag)
                || (lag_ms >= 0 && (is_before(now_ms.saturating_sub(lag_ms))? || !is_before(now_ms + CLOCK_SKEW_MS)?)))
        };
        Ok(view.end_of_oldest(view.count_due(view.segments.len().saturating_sub(1), is_due)?))
    }

    /// Deletes expired segments, or returns `None` if a checkpoint is needed first. Producer state must outlive the
    /// records, so a durable snapshot has to cover the deleted segments. If `checkpointed` is set, segments that are
    /// still not covered are kept.
    fn try_retain(&self, now_ms: i64, high_watermark: i64, checkpointed: bool) -> Result<Option<Retained>, LogError> {
        let _structure = self.structure.lock();
        let retention_view = self.retention_view()?;
        let mut count = retention_view.expired(self, now_ms, high_watermark)?;
        let covered = retention_view.segments.iter().take_while(|(_, end)| *end <= retention_view.snapshot).count();
        if count > covered {
            if !checkpointed {
                return Ok(None);
            }
            count = covered;
        }
        if count == retention_view.segments.len() && !self.roll_at(retention_view.end, now_ms)? {
            count -= 1;
        }
        let mut state = self.settled_state();
        let count = retention_view.segments[..count].partition_point(|(_, end)| *end <= state.kept_from);
        let mut retained = Retained::default();
        let Some((_, new_start)) = retention_view.segments[..count].last() else { return Ok(Some(retained)) };
        self.advance_start(&mut state, *new_start, *new_start)?;
        drop(state);
        let saved = self.checkpoints.save_log_start(&self.name, self.durable_start_offset());
        start_marker::write_unless_saved(saved, self.resources.disk().as_ref(), &self.dir, *new_start)?;
        for (segment, _) in retention_view.segments.iter().take(count) {
            self.remove_oldest(segment, now_ms)?;
            retained.segments += 1;
            retained.bytes += segment.size();
        }
        // The epoch file is the second witness of the deletion, in case the checkpoint is lost.
        // A lack of space must not keep the log from freeing some.
        unless_exhausted(self.save_epochs()).map_err(|error| self.poison("writing the leader epochs", error))?;
        Ok(Some(retained))
    }

    fn retention_view(&self) -> Result<RetentionView, LogError> {
        let state = self.settled_state();
        self.check_writable(&state)?;
        let ends = state.segments().skip(1).map(|segment| segment.base_offset).chain(std::iter::once(state.end));
        Ok(RetentionView {
            config: state.config.clone(),
            segments: state.segments().cloned().zip(ends).collect(),
            start: state.start,
            end: state.end,
            size: state.size(),
            active: state.writer.view(),
            snapshot: state.durable_snapshot,
        })
    }

    /// Rolls the active segment. Returns false, without rolling, if the log end offset is no longer `end`.
    pub(super) fn roll_at(&self, end: i64, now_ms: i64) -> Result<bool, LogError> {
        let mut state = self.state.lock();
        if state.end != end {
            return Ok(false);
        }
        self.roll_now(&mut state, now_ms)?;
        drop(state);
        self.mark.mark();
        Ok(true)
    }

    /// Rolls the active segment. The caller then marks the log for a commit.
    pub(in crate::log) fn roll_now(&self, state: &mut State, now_ms: i64) -> io::Result<()> {
        let empty = AppendSummary { base_offset: state.end, last_offset: state.end, max_timestamp: -1, bytes: 0 };
        self.roll(state, &empty, now_ms).map_err(|error| match error {
            crate::error::AppendError::Io(error) => error,
            other => io::Error::other(other),
        })
    }

    /// Removes the oldest segment from the log. Each removal is durable before the next, so that a crash leaves no gap.
    fn remove_oldest(&self, segment: &Arc<Segment>, now_ms: i64) -> Result<(), LogError> {
        let disk = self.resources.disk();
        self.purge_pending_at(std::iter::once(segment.base_offset))?;
        self.keep_if_returned(segment)?;
        start_marker::remove(disk.as_ref(), &self.dir, segment.base_offset)?;
        let renamed = segment.rename_deleted(&self.dir).and_then(|()| disk.sync_dir(&self.dir));
        renamed.map_err(|error| match is_out_of_descriptors(&error) {
            // The segment is renamed but still part of the log. The next run finishes the removal.
            true => error,
            false => self.poison("removing a segment", error),
        })?;
        let mut state = self.state.lock();
        debug_assert_eq!(segment.base_offset, state.first_base_offset(), "retention removes the oldest segment");
        debug_assert!(segment.base_offset < state.start, "the log start offset passes a segment before its removal");
        debug_assert!(segment.base_offset < state.durable_snapshot, "producer state outlives deleted records");
        state.sealed.remove(&segment.base_offset);
        state.uncheckpointed.retain(|other| !Arc::ptr_eq(other, segment));
        let first = state.first_base_offset();
        state.start = state.start.max(first);
        state.first_dirty = state.first_dirty.max(state.start);
        // Use the first segment's base offset, because a crash may reset the log start offset to it.
        state.epochs.truncate_start(first);
        self.schedule_deletion(&mut state, segment.clone(), now_ms);
        state.debug_check_structure();
        self.publish(&state);
        drop(state);
        self.drop_snapshots();
        Ok(())
    }

    /// Schedules the already renamed files of a segment for removal after the delete delay.
    pub(in crate::log) fn schedule_deletion(&self, state: &mut State, segment: Arc<Segment>, now_ms: i64) {
        let due_ms = now_ms.saturating_add(state.config.file_delete_delay_ms);
        state.pending_deletions.push_back(DeletedSegment { due_ms, segment });
        self.wake();
    }

    /// Immediately removes the files pending deletion at these base offsets, because their names are about to be
    /// reused.
    pub(in crate::log) fn purge_pending_at(&self, base_offsets: impl Iterator<Item = i64>) -> io::Result<()> {
        for base_offset in base_offsets {
            let pending = std::mem::take(&mut self.state.lock().pending_deletions);
            let (same, others): (VecDeque<_>, VecDeque<_>) =
                pending.into_iter().partition(|pending| pending.segment.base_offset == base_offset);
            self.state.lock().pending_deletions.extend(others);
            self.wake();
            for pending in same {
                pending.segment.remove()?;
            }
        }
        Ok(())
    }

    /// Removes the files of segments deleted at least `file.delete.delay.ms` ago. Returns the number of files removed.
    /// Blocks.
    pub fn purge(&self, now_ms: i64) -> Result<usize, LogError> {
        let due: VecDeque<DeletedSegment> = {
            let mut state = self.state.lock();
            let (due, waiting) =
                std::mem::take(&mut state.pending_deletions).into_iter().partition(|pending| pending.due_ms <= now_ms);
            state.pending_deletions = waiting;
            due
        };
        let mut removed = 0;
        let mut outcome = Ok(());
        for pending in due {
            match pending.segment.remove() {
                Ok(files) => removed += files,
                Err(error) => {
                    self.state.lock().pending_deletions.push_back(pending);
                    self.wake();
                    outcome = Err(error);
                }
            }
        }
        outcome?;
        Ok(removed)
    }
}
