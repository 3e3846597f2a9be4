//! The append path: assigns offsets, validates producer state, writes the data and updates the indexes, all under the
//! log's lock.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use goatq_protocol::record::{Batch, TimestampType, control};

use crate::io::waits::AllowedWait;
use crate::log::state::State;
use crate::log::{AbortedTxn, AppendOptions, Appended, Log, Origin};
use crate::{
    cache::tail::Held,
    error::AppendError,
    io::{DiskFile, is_out_of_descriptors, is_out_of_space, is_resource_exhausted},
    producer::state::{AppendValidator, EndMarker},
    segment::{
        Segment,
        format::Suffix,
        jump, relative,
        writer::{AppendSummary, IndexBuilder, SegmentWriter},
    },
};

/// Work to do after the lock is released.
#[derive(Debug, Default)]
struct AfterUnlock {
    sync: bool,
    sweep: bool,
    has_more_producers: bool,
    bytes: u64,
}

/// Parses a batch as a transaction marker. Returns `None` for other batches and for unreadable markers.
pub(in crate::log) fn end_marker(batch: &Batch) -> Option<EndMarker> {
    let marker = control::end_txn_marker(batch).ok().flatten()?;
    Some(EndMarker { commit: marker.committed, coordinator_epoch: marker.coordinator_epoch })
}

impl Log {
    /// Appends batches atomically, except that an error may stop a replicated append between batches. On return the
    /// data is either in the page cache or staged for the journal. It may be acknowledged and served to consumers once
    /// [`Self::durable_end`] covers it.
    ///
    /// The listener is notified when the durable end advances, but never from this call. With page-cache durability the
    /// durable end may already have advanced on return.
    ///
    /// A writer of much data first [waits for room](Self::wait_for_room).
    pub fn append(&self, batches: Vec<Batch>, options: AppendOptions) -> Result<Appended, AppendError> {
        let _work = self.health().stall().begin_work();
        let mut after_unlock = AfterUnlock::default();
        let result = {
            let mut state = self.settled_state();
            let producers = state.producers.len();
            let result = self.append_locked(&mut state, batches, options, &mut after_unlock);
            after_unlock.has_more_producers = state.producers.len() > producers;
            self.publish(&state);
            result
        };
        if after_unlock.sync {
            self.mark.mark();
        }
        if after_unlock.bytes > 0 {
            self.health().appended(after_unlock.bytes);
        }
        if after_unlock.has_more_producers && !options.origin.is_client() {
            self.resources.enforce_producer_limit();
        }
        if after_unlock.sweep {
            self.resources.sweep_tails();
        }
        result
    }

    fn append_locked(
        &self,
        state: &mut State,
        mut batches: Vec<Batch>,
        options: AppendOptions,
        after_unlock: &mut AfterUnlock,
    ) -> Result<Appended, AppendError> {
        self.check_append(state, &batches, options.origin)?;
        let base_offset = match options.origin {
            Origin::Replication => batches[0].header().base_offset,
            _ => state.end,
        };
        let mut rest = &mut batches[..];
        while !rest.is_empty() {
            let mut count = rest.len();
            if options.origin == Origin::Replication {
                if let Some(filler) = filler_before(state, &rest[0])? {
                    self.append_run(state, &mut [filler], options, after_unlock)?;
                }
                count = run_length(state, rest);
            }
            let (run, remaining) = rest.split_at_mut(count);
            if let Some(duplicate) = self.append_run(state, run, options, after_unlock)? {
                return Ok(duplicate);
            }
            rest = remaining;
        }
        let last = batches.last().expect("empty appends are rejected earlier").header();
        let has_append_time =
            options.origin != Origin::Replication && last.timestamp_type() == TimestampType::LogAppendTime;
        Ok(Appended {
            base_offset,
            last_offset: last.last_offset(),
            log_append_time_ms: if has_append_time { last.max_timestamp } else { -1 },
            log_start_offset: state.start,
            duplicate: false,
        })
    }

    /// Runs the checks that do not depend on the content of the batches.
    fn check_append(&self, state: &State, batches: &[Batch], origin: Origin) -> Result<(), AppendError> {
        if self.health().is_poisoned() {
            return Err(AppendError::Poisoned);
        }
        if state.closed {
            return Err(AppendError::Closed);
        }
        if batches.is_empty() {
            return Err(AppendError::Malformed("no batches"));
        }
        if (origin.is_client() && !self.health().has_space()) || state.staging.is_out_of_space() {
            return Err(AppendError::OutOfSpace);
        }
        let sizes = batches.iter().map(|batch| batch.size() as u64);
        // The leader already accepted a replicated batch, possibly under another config. It only has to fit a 32-bit
        // position.
        let (size, limit) = match origin {
            Origin::Replication => (sizes.max().unwrap_or(0), i32::MAX as u64),
            _ => (sizes.sum(), state.config.segment_limit()),
        };
        if size > limit { Err(AppendError::TooLarge { size, limit }) } else { Ok(()) }
    }

    /// Appends batches that all go to one segment. If they are duplicates, returns the result of the original append.
    fn append_run(
        &self,
        state: &mut State,
        run: &mut [Batch],
        options: AppendOptions,
        after_unlock: &mut AfterUnlock,
    ) -> Result<Option<Appended>, AppendError> {
        let mut stage = state.producers.stage(options.origin);
        let mut next = state.end;
        for batch in run.iter_mut() {
            if let Some(duplicate) = find_duplicate(&stage, batch, options.origin, state.start) {
                // The batch may share its buffer with batches that other logs cache.
                let (_, sweep) = self.resources.tails.charge(batch.size() as u64);
                after_unlock.sweep |= sweep;
                return Ok(Some(duplicate));
            }
            assign_offsets(batch, next, options)?;
            let marker = if batch.header().is_control() { end_marker(batch) } else { None };
            stage.add(batch.header(), marker)?;
            next = batch.header().next_offset();
        }
        let changes = stage.finish();
        let summary = AppendSummary::of(run);
        if relative(summary.base_offset, summary.last_offset).is_none() {
            return Err(AppendError::Malformed("offsets too far apart for one segment"));
        }
        self.anchor_end(state, next).map_err(to_append_error)?;
        if state.writer.must_roll(&state.config, state.jitter_ms(self.hash), options.now_ms, &summary) {
            self.roll(state, &summary, options.now_ms)?;
            after_unlock.sync = true;
        }
        let aborted = state.producers.aborted(&changes);
        let index_position = self.index_aborted(state, &aborted)?;
        let uses_page_cache = !state.waits_for_syncs();
        let mut position = state.writer.size();
        let mut encoded = Vec::with_capacity(run.len());
        for batch in run.iter() {
            encoded.push(self.resources.tails.hold(batch, position, uses_page_cache));
            position += batch.size() as u64;
        }
        let written = match self.write(state, run, &encoded, options.now_ms) {
            Ok(written) => written,
            Err(error) => return Err(self.undo_index_aborted(state, index_position, error)),
        };
        after_unlock.bytes += summary.bytes;
        state.writer.segment.touch(options.now_ms);
        debug_assert!(state.end < next, "an append raises the log end offset");
        state.end = next;
        let pinned = if written { i64::MAX } else { state.written };
        for (batch, held) in run.iter().zip(encoded) {
            let header = batch.header();
            if header.is_transactional() || header.is_control() {
                state.transactions_end = header.next_offset();
            }
            state.epochs.assign(header.partition_leader_epoch, header.base_offset);
            let offsets = (header.base_offset, header.last_offset());
            after_unlock.sweep |= state.tail.push(&self.resources.tails, offsets, held, pinned);
        }
        state.producers.apply(changes);
        after_unlock.sync |= state.on_append() && !self.queue_throttled(state);
        Ok(None)
    }

    /// Adds aborted transactions to the transaction index before their markers are written; otherwise readers would
    /// treat their records as committed. Returns the position of the new index entries.
    fn index_aborted(&self, state: &State, aborted: &[AbortedTxn]) -> Result<Option<u64>, AppendError> {
        if aborted.is_empty() {
            return Ok(None);
        }
        let segment = &state.writer.segment;
        let end = segment.txn_index.get_or_create()?.len()?;
        match segment.add_aborted(aborted) {
            Ok(index_position) => Ok(Some(index_position)),
            Err(error) if is_resource_exhausted(&error) => {
                let rejection = if is_out_of_descriptors(&error) { error.into() } else { AppendError::OutOfSpace };
                Err(self.undo_index_aborted(state, Some(end), rejection))
            }
            Err(error) => Err(self.poison("transaction index write", error).into()),
        }
    }

    /// Rolls back the transaction index entries of markers that could not be written.
    fn undo_index_aborted(&self, state: &State, index_position: Option<u64>, error: AppendError) -> AppendError {
        let Some(index_position) = index_position else { return error };
        let undone = AllowedWait::FailedWrite.run(|| state.writer.segment.txn_index.get()?.truncate(index_position));
        let undone = undone.and_then(|()| state.writer.segment.trust_txns_from(state.end));
        undone.map_or_else(|error| self.poison("transaction index write", error).into(), |()| error)
    }

    /// Writes or stages batches at the end of the active segment, and indexes them. `encoded` holds their bytes.
    /// Returns true if they were written to the file.
    fn write(&self, state: &mut State, run: &[Batch], encoded: &[Held], now_ms: i64) -> Result<bool, AppendError> {
        Self::schedule_startup_sync(state, now_ms)?;
        if self.should_stage(state, run.iter().map(|batch| batch.size() as u64).sum()) {
            self.stage(state, run, encoded, now_ms)?;
            return Ok(false);
        }
        debug_assert!(state.staging.is_idle(), "batches reach the files in log order");
        let segment = &state.writer.segment;
        let file = segment.log.get()?;
        let position = state.writer.size();
        let slices: Vec<IoSlice<'_>> = run.iter().flat_map(Batch::chunks).map(IoSlice::new).collect();
        self.watch_for_pause(|| file.write_at(&slices, position))
            .map_err(|error| self.undo_write(file.as_ref(), position, error))?;
        state.changes += 1;
        state.mark_unsynced(&file, now_ms);
        for batch in run {
            let position = state.writer.size();
            state.writer.record_written(position, batch.header()).map_err(|error| self.poison("index write", error))?;
            state.uncheckpointed_bytes = state.uncheckpointed_bytes.saturating_add(batch.size() as u64);
        }
        Ok(true)
    }

    /// On the first append after startup, schedules a sync of the active segment if recovery skipped it, so that the
    /// segment's length is durable along with the new data.
    fn schedule_startup_sync(state: &mut State, now_ms: i64) -> io::Result<()> {
        if state.needs_startup_sync {
            let file = state.writer.segment.log.get()?;
            state.needs_startup_sync = false;
            state.mark_unsynced(&file, now_ms);
        }
        Ok(())
    }

    /// Handles a failed write. A full disk destroys no data, so the file is truncated to its previous length. Any other
    /// error poisons the directory.
    fn undo_write(&self, file: &dyn DiskFile, position: u64, error: io::Error) -> AppendError {
        if is_resource_exhausted(&error) && AllowedWait::FailedWrite.run(|| file.truncate(position)).is_ok() {
            return AppendError::OutOfSpace;
        }
        self.poison("append", error).into()
    }

    /// Seals the active segment and starts a new one for the pending append. The log is unchanged if this fails for
    /// lack of disk space or file descriptors.
    pub(in crate::log) fn roll(
        &self,
        state: &mut State,
        summary: &AppendSummary,
        now_ms: i64,
    ) -> Result<(), AppendError> {
        Self::schedule_startup_sync(state, now_ms)?;
        // An append leaves long runs to write-back.
        let write_back_bytes = if summary.bytes > 0 { self.mark.min_direct_bytes() } else { u64::MAX };
        self.write_or_schedule(state, write_back_bytes).map_err(to_append_error)?;
        let base_offset = jump::next_base(state.end, summary.base_offset, summary.last_offset);
        debug_assert!(!state.anchors.lacks_batches(state.end, base_offset), "a roll leaves no gap but a jump");
        let segment = Segment::new(&self.resources.files, &self.dir, base_offset, 0, Suffix::None);
        segment.set_verified_txns(&[]);
        let [file, dir] = match self.prepare_roll(state, &segment) {
            Ok(unsynced) => unsynced,
            Err(error) => {
                let removed = AllowedWait::FailedWrite.run(|| segment.remove());
                removed.map_err(|error| self.poison("removing an unused segment", error))?;
                return Err(to_append_error(error));
            }
        };
        let builder = IndexBuilder::new(base_offset, state.config.index_interval_bytes);
        let writer = SegmentWriter::new(segment.into(), builder, (0, 0), now_ms);
        let old = std::mem::replace(&mut state.writer, writer);
        if old.size() > 0 {
            debug_assert!(old.segment.base_offset <= base_offset, "segments ascend");
            state.uncheckpointed.push(old.segment.clone());
            state.sealed.insert(old.segment.base_offset, old.segment);
        } else {
            // The old segment is empty: the batch's offsets were too far above its base offset. A crash must keep
            // one of the two.
            let removed = AllowedWait::OffsetJump.run(|| dir.sync_now().and_then(|()| old.segment.remove()));
            removed.map_err(|error| self.poison("removing an empty segment", error))?;
        }
        state.changes += 1;
        state.mark_unsynced(&file, now_ms);
        state.mark_unsynced(&dir, now_ms);
        state.sync_requested = true;
        Ok(())
    }

    /// Runs the steps of a roll that can fail safely: creates the new file, completes the old indexes and writes the
    /// producer snapshot. Returns the new file and the directory, which must be synced.
    fn prepare_roll(&self, state: &mut State, segment: &Segment) -> io::Result<[Arc<dyn DiskFile>; 2]> {
        let file = segment.log.get_or_create()?;
        let dir = self.resources.disk().open_dir(&self.dir)?;
        if !file.is_empty()? {
            AllowedWait::FailedWrite.run(|| file.truncate(0))?;
        }
        AllowedWait::Preallocation.run(|| segment.reserve(&state.config))?;
        let sealed = state.writer.seal();
        sealed
            .map_err(|error| if is_resource_exhausted(&error) { error } else { self.poison("index write", error) })?;
        match self.write_snapshot(state.end, &state.producers) {
            Ok(()) => drop(state.snapshots.insert(state.end)),
            // The snapshot only speeds up recovery.
            Err(error) if is_resource_exhausted(&error) => {}
            Err(error) => return Err(self.poison("producer snapshot write", error)),
        }
        Ok([file, dir])
    }
}

/// Converts the I/O error of an append that changed nothing.
fn to_append_error(error: io::Error) -> AppendError {
    if is_out_of_space(&error) { AppendError::OutOfSpace } else { error.into() }
}

/// Assigns offsets and the leader epoch, or validates the offsets of a replicated batch.
fn assign_offsets(batch: &mut Batch, next: i64, options: AppendOptions) -> Result<(), AppendError> {
    if options.origin != Origin::Replication {
        if batch.header().last_offset_delta < 0 {
            return Err(AppendError::Malformed("negative last offset delta"));
        }
        let assigned = batch.assign(next, options.leader_epoch);
        return assigned.map_err(|_| AppendError::Malformed("offset overflow"));
    }
    let header = batch.header();
    if header.base_offset < next {
        return Err(AppendError::UnexpectedOffset { got: header.base_offset, end: next });
    }
    let last = header.base_offset.checked_add(i64::from(header.last_offset_delta));
    if header.last_offset_delta < 0 || last.is_none_or(|last| last == i64::MAX) {
        return Err(AppendError::Malformed("offsets out of range"));
    }
    Ok(())
}

fn find_duplicate(stage: &AppendValidator<'_>, batch: &Batch, origin: Origin, start: i64) -> Option<Appended> {
    let header = batch.header();
    if origin != Origin::Client || !header.has_producer_id() || header.is_control() {
        return None;
    }
    stage.duplicate(header, start)
}

/// Returns an empty batch if `batch` has so many offsets that it needs its own segment after a narrow gap.
fn filler_before(state: &State, batch: &Batch) -> io::Result<Option<Batch>> {
    let header = batch.header();
    let base = jump::next_base(state.end, header.base_offset, header.last_offset());
    if header.last_offset_delta < 0 || !jump::lacks_batches(state.end, base, None) {
        return Ok(None);
    }
    jump::filler(base - 1, state.epochs.latest().unwrap_or(header.partition_leader_epoch)).map(Some)
}

/// Returns how many of the leading batches go to the same segment, and end in the same stretch.
fn run_length(state: &State, batches: &[Batch]) -> usize {
    let limit = state.config.segment_limit();
    let first = batches[0].header();
    let fits = state.writer.size() + batches[0].size() as u64 <= limit
        && relative(state.writer.segment.base_offset, first.last_offset()).is_some();
    let next_base = jump::next_base(state.end, first.base_offset, first.last_offset());
    let (base, mut size) = if fits { (state.writer.segment.base_offset, state.writer.size()) } else { (next_base, 0) };
    let taken = batches.iter().take_while(|batch| {
        size += batch.size() as u64;
        size <= limit
            && relative(base, batch.header().last_offset()).is_some()
            && !jump::crosses_stretch(first.next_offset(), batch.header().next_offset())
    });
    taken.count().max(1)
}
