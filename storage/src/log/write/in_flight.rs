//! In-flight writes of staged runs to their segments, in whole blocks with direct I/O.
//!
//! The last block is padded with zeros and rewritten with the next data. Its content, the *partial block*, is kept in
//! memory for that, so each write is a single disk operation. Acknowledged bytes in that block are rewritten unchanged
//! and sector writes are atomic, so a crash cannot lose them.
//!
//! A segment file can therefore end in zero padding. Maintenance trims it once the segment is sealed or the log is
//! idle. A checkpoint does so before the recovery point passes it, and until then crash recovery recognizes it.

use std::{
    io,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;

use super::run::{BLOCK, Run, merge_adjacent, write};
use crate::commit::group_commit::{BlockWrite, WriteScope};
use crate::io::waits::AllowedWait;
use crate::io::{DirectFile, DirectMode, DiskFile, OpenMode, is_out_of_descriptors, is_resource_exhausted};
use crate::log::Log;
use crate::log::state::State;

/// A run being written.
#[derive(Debug)]
struct InFlightRun {
    run: Run,
    /// The direct I/O handle, if the write uses one.
    direct: Option<Arc<dyn DirectFile>>,
    /// The direct write covers the run from its first byte.
    fully_direct: bool,
}

/// The runs of one in-flight write.
#[derive(Debug)]
pub(in crate::log) struct InFlightWrite {
    runs: Vec<InFlightRun>,
    /// The offset up to which the log is written once this write completes.
    end: i64,
}

impl InFlightWrite {
    /// Stands for another change to a file of a log that ends at `end`. Appends are staged behind it.
    pub(super) fn empty(end: i64) -> Self {
        Self { runs: Vec::new(), end }
    }

    pub(in crate::log) fn runs(&self) -> impl Iterator<Item = &Run> {
        self.runs.iter().map(|entry| &entry.run)
    }

    pub(in crate::log) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.runs.iter_mut().map(|entry| &mut entry.run)
    }

    pub(in crate::log) fn into_runs(self) -> impl Iterator<Item = Run> {
        self.runs.into_iter().map(|entry| entry.run)
    }
}

/// The segment most recently written with direct I/O.
#[derive(Debug)]
pub(in crate::log) struct DirectTarget {
    segment: i64,
    /// Stays open only between large file commits.
    file: Option<Arc<dyn DirectFile>>,
    /// End position of the last direct write.
    end: u64,
    /// The file's content from the start of the last block up to `end`.
    partial_block: Bytes,
}

impl DirectTarget {
    pub(in crate::log) fn close(&mut self) {
        self.file = None;
    }

    /// Returns the bytes that precede a run in its first block, which are empty if the run is block-aligned. Returns
    /// `None` if they are unknown because the previous write was buffered.
    pub(in crate::log) fn partial_block_before(&self, run: &Run) -> Option<Bytes> {
        let known = self.segment == run.segment.base_offset && self.end == run.position;
        known.then(|| self.partial_block.clone())
    }

    /// Records a completed direct write of a run of at least one block.
    fn record_write(&mut self, run: &Run) {
        if self.segment == run.segment.base_offset {
            self.end = run.end();
            // Copy the bytes, because they outlive the producers' buffers.
            self.partial_block = run.bytes(self.end - self.end % BLOCK, self.end).concat().into();
        }
    }
}

impl Log {
    /// Starts writing staged data. Writes short runs immediately, and returns the blocks of long ones for the caller to
    /// write.
    pub(in crate::log) fn begin_staged_write(&self, scope: WriteScope) -> io::Result<Option<Vec<BlockWrite>>> {
        let mut state = self.state.lock();
        let blocks = self.begin_runs(&mut state, scope)?;
        let allocation =
            if scope == WriteScope::All && self.mark.is_bypassing() { self.next_allocation(&state) } else { None };
        drop(state);
        if let Some((file, part)) = allocation
            && self.health().can_spare(part.end - part.start)
            && let Err(error) = file.preallocate_part(part)
        {
            tracing::debug!(log = %self.name, %error, "failed to allocate a segment ahead; its writes allocate their own space");
        }
        Ok(blocks)
    }

    /// Returns the space to allocate before the in-flight commit: as much as write-back would write at once. Otherwise
    /// each small write gets an extent of its own, takes a second operation for its partial block, and costs every
    /// later reader one too.
    fn next_allocation(&self, state: &State) -> Option<(Arc<dyn DiskFile>, Range<u64>)> {
        let InFlightRun { run, direct: Some(_), .. } = state.staging.current_write.as_ref()?.runs.last()? else {
            return None;
        };
        let step = self.mark.journal()?.limits().late_bytes;
        let allocated_end = &run.segment.allocated_end;
        if state.config.preallocate || run.len >= step / 2 || run.end() <= allocated_end.load(Ordering::Relaxed) {
            return None;
        }
        let end = run.end().saturating_add(step).min(state.config.segment_limit()).max(run.end());
        allocated_end.store(end, Ordering::Relaxed);
        Some((run.file.clone(), run.position..end))
    }

    fn begin_runs(&self, state: &mut State, scope: WriteScope) -> io::Result<Option<Vec<BlockWrite>>> {
        // Requeue the runs of an abandoned write, if any.
        state.staging.requeue();
        let (mut runs, end) = state.staging.take(scope, state.end);
        if runs.is_empty() {
            return Ok(None);
        }
        merge_adjacent(&mut runs, |_| true);
        let mut in_flight = InFlightWrite { runs: Vec::with_capacity(runs.len()), end };
        let mut blocks = Vec::new();
        let mut failed = None;
        for run in runs {
            let block_write = if failed.is_none() { self.begin_run(state, &run, scope) } else { Ok(None) };
            let block_write = block_write.unwrap_or_else(|error| {
                failed = Some(error);
                None
            });
            let fully_direct = block_write.as_ref().is_some_and(|write| write.position <= run.position);
            in_flight.runs.push(InFlightRun {
                run,
                direct: block_write.as_ref().map(|write| write.file.clone()),
                fully_direct,
            });
            blocks.extend(block_write);
        }
        state.staging.current_write = Some(in_flight);
        match failed {
            None => Ok(Some(blocks)),
            Some(error) => {
                state.staging.requeue();
                Err(self.on_staged_write_error(state, error))
            }
        }
    }

    fn begin_run(&self, state: &mut State, run: &Run, scope: WriteScope) -> io::Result<Option<BlockWrite>> {
        let partial_block = state.staging.partial_block_before(run);
        let is_bypassing = scope == WriteScope::All && self.mark.is_bypassing();
        let min_bytes = if is_bypassing { BLOCK } else { self.mark.min_direct_bytes() };
        let use_direct = run.len >= min_bytes.max(BLOCK);
        let direct = if use_direct { self.open_direct(state, run)? } else { None };
        let Some(file) = direct else {
            run.write(&partial_block.unwrap_or_default())?;
            return Ok(None);
        };
        if scope == WriteScope::Journaled || run.len < self.mark.min_direct_bytes() {
            state.staging.target.iter_mut().for_each(DirectTarget::close);
        }
        if let Some(partial_block) = partial_block {
            let position = run.position - partial_block.len() as u64;
            let chunks = [partial_block].into_iter().chain(run.chunks.iter().cloned()).collect();
            return Ok(Some(BlockWrite { file, position, chunks }));
        }
        let position = run.position.next_multiple_of(BLOCK);
        run.write_before(position)?;
        Ok(Some(BlockWrite { file, position, chunks: run.bytes(position, run.end()) }))
    }

    /// Writes the staged data through the page cache, without the log's lock. The caller excludes other writers.
    /// Blocks.
    pub(super) fn write_staged_buffered(&self) -> io::Result<()> {
        let _work = self.health().stall().begin_work();
        let mut state = self.state.lock();
        let end = state.end;
        let (runs, end) = state.staging.take(WriteScope::All, end);
        if runs.is_empty() {
            return Ok(());
        }
        let writes = Vec::from_iter(runs.iter().map(|run| (run.file.clone(), run.chunks.clone(), run.position)));
        let runs = runs.into_iter().map(|run| InFlightRun { run, direct: None, fully_direct: false }).collect();
        state.staging.current_write = Some(InFlightWrite { runs, end });
        drop(state);
        let result = writes.iter().try_for_each(|(file, chunks, position)| {
            self.watch_for_pause(|| write(&**file, chunks.iter().map(|chunk| &chunk[..]), *position))
        });
        self.end_staged_write(result.map(|()| DirectMode::Plain))
    }

    /// Opens the run's segment for direct writes. Returns `None` if they are unavailable.
    fn open_direct(&self, state: &mut State, run: &Run) -> io::Result<Option<Arc<dyn DirectFile>>> {
        let segment = run.segment.base_offset;
        state.staging.target.take_if(|target| target.segment != segment);
        if let Some(file) = state.staging.target.as_ref().and_then(|target| target.file.clone()) {
            return Ok(Some(file));
        }
        if !self.resources.has_direct_writes() {
            return Ok(None);
        }
        match self.resources.disk().open_direct(&run.segment.log.path(), OpenMode::Write) {
            Ok(file) if file.is_direct() => {
                // At the start of a segment, the partial block is known to be empty.
                let new = DirectTarget { segment, file: None, end: 0, partial_block: Bytes::new() };
                state.staging.target.get_or_insert(new).file = Some(file.clone());
                Ok(Some(file))
            }
            // Retention has deleted or renamed the segment.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            // The run already holds a descriptor for buffered writes.
            Err(error) if is_out_of_descriptors(&error) => Ok(None),
            Err(error) if error.kind() != io::ErrorKind::Unsupported => Err(error),
            _ => {
                self.resources.disable_direct_writes();
                Ok(None)
            }
        }
    }

    /// Completes the in-flight write. On error, its data stays staged.
    pub(in crate::log) fn end_staged_write(&self, result: io::Result<DirectMode>) -> io::Result<()> {
        let before = self.durable_end();
        let (after, outcome) = {
            let mut state = self.state.lock();
            let state = &mut *state;
            let outcome = match state.staging.current_write.take() {
                None => Ok(()),
                Some(in_flight) => self.apply_write_result(state, in_flight, result),
            };
            self.publish(state);
            (state.durable, outcome)
        };
        self.write_done.notify_all();
        self.write_done_async.notify_waiters();
        if after > before {
            self.notify_durable();
        }
        outcome
    }

    fn apply_write_result(
        &self,
        state: &mut State,
        in_flight: InFlightWrite,
        result: io::Result<DirectMode>,
    ) -> io::Result<()> {
        let direct = || in_flight.runs.iter().filter_map(|entry| Some((&entry.run, entry.direct.as_ref()?)));
        let mode = match result {
            Ok(mode) => mode,
            Err(error) => {
                // Wait for pieces still in flight: their zero padding could overwrite data written next.
                let drained =
                    AllowedWait::FailedWrite.run(|| direct().try_for_each(|(_, file)| file.wait_until_idle()));
                state.staging.current_write = Some(in_flight);
                state.staging.requeue();
                return Err(match drained {
                    Err(error) => self.poison("append", error),
                    Ok(()) if error.kind() == io::ErrorKind::Interrupted => error,
                    Ok(()) => self.on_staged_write_error(state, error),
                });
            }
        };
        for (run, _) in direct() {
            state.staging.target.iter_mut().for_each(|target| target.record_write(run));
        }
        // A durable write makes the log durable only if nothing else needs a sync.
        let covers_everything =
            matches!(&in_flight.runs[..], [flying] if flying.fully_direct) && state.unsynced.is_empty();
        let end = in_flight.end;
        let runs: Vec<Run> = in_flight.into_runs().collect();
        self.mark_written(state, &runs, end, if covers_everything { mode } else { DirectMode::Plain });
        Ok(())
    }

    /// Records that these runs are in their files, so the log is written up to `end`.
    pub(in crate::log) fn mark_written(&self, state: &mut State, runs: &[Run], end: i64, mode: DirectMode) {
        state.changes += 1;
        for run in runs {
            run.segment.set_size(run.end());
            run.segment.set_padded(true);
            // The journal syncs the files of journaled runs itself, before it frees their slots.
            if mode == DirectMode::Plain && !run.journaled {
                state.mark_unsynced(&run.file, state.staging.last_append_ms);
            }
        }
        state.staging.out_of_space = false;
        debug_assert!(state.written <= end, "staged data is written in log order");
        state.written = end;
        if mode == DirectMode::Durable {
            state.synced = state.synced.max(end);
            state.clear_sync_requests();
        }
        state.advance_durable();
    }

    /// Handles a failed write. If space or descriptors ran out, the data stays staged for a retry. Any other error
    /// poisons the directory.
    pub(in crate::log) fn on_staged_write_error(&self, state: &mut State, error: io::Error) -> io::Error {
        self.write_done_async.notify_waiters();
        if is_resource_exhausted(&error) {
            state.staging.out_of_space = true;
            return error;
        }
        self.poison("append", error)
    }
}
