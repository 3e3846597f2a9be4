//! The log's side of group commit.

use std::{io, sync::Arc};

use futures_util::FutureExt;

use super::in_flight::InFlightWrite;
use crate::commit::group_commit::{BlockWrite, SyncBatch, Syncable, WriteScope};
use crate::io::{DirectMode, DiskFile};
use crate::log::Log;
use crate::log::state::State;

/// The calls of `upkeep` for which a log may collect data for one write.
const MAX_STAGED_AGE: u32 = 10;

impl Syncable for Log {
    fn begin_sync(&self) -> Option<SyncBatch> {
        let (batch, notify_pending) = {
            let mut state = self.state.lock();
            let history = state.history;
            let staged =
                if self.queue_throttled(&mut state) { Vec::new() } else { state.staging.offer(&self.name, history) };
            self.publish(&state);
            (state.sync_batch(staged), std::mem::take(&mut state.notify_pending))
        };
        if notify_pending {
            self.notify_durable();
        }
        batch
    }

    fn begin_files(&self) -> Option<SyncBatch> {
        self.state.lock().sync_batch(Vec::new())
    }

    fn complete_sync(&self, batch: &SyncBatch) {
        let before = self.durable_end();
        let after = {
            let mut state = self.state.lock();
            state.complete(batch);
            self.publish(&state);
            state.durable
        };
        if after > before {
            self.notify_durable();
        }
    }

    fn begin_write(&self, scope: WriteScope) -> io::Result<Option<Vec<BlockWrite>>> {
        self.begin_staged_write(scope)
    }

    fn complete_write(&self, result: io::Result<DirectMode>) -> io::Result<()> {
        self.end_staged_write(result)
    }

    fn journaled_bytes(&self) -> u64 {
        self.state.lock().staging.journaled_bytes()
    }

    fn upkeep(&self) -> bool {
        let mut state = self.state.lock();
        let end = state.end;
        let has_paused = state.staging.has_paused(end);
        let must_retry = state.staging.is_out_of_space();
        if must_retry || state.staging.has_sealed_data(&state.writer.segment) {
            self.mark.write_urgently();
        }
        let has_old = state.staging.age() >= if must_retry || has_paused { 1 } else { MAX_STAGED_AGE };
        drop(state);
        if let Err(error) = self.trim_padding(has_paused) {
            // Trimming only matters to other programs that read the file. The next call retries.
            tracing::debug!(log = %self.name, %error, "failed to trim padding from a segment; retrying");
        }
        self.write_due_entries();
        has_old
    }

    fn poisoned(&self, reason: &str) {
        let listener = self.listener.lock().clone();
        listener.on_poisoned(reason);
    }
}

/// A log history that has just ended; see [`Journal::invalidate`](crate::commit::journal::Journal).
#[derive(Debug)]
pub(in crate::log) struct EndedHistory {
    /// Files to sync before the history is invalidated, if its data must be kept. Empty without a journal.
    files: Vec<Arc<dyn DiskFile>>,
    /// The number of the new history.
    pub(in crate::log) next: u64,
}

impl Log {
    /// Writes the index entries that staged appends have left. Blocks.
    fn write_due_entries(&self) {
        let Some(_structure) = self.structure.try_lock() else { return };
        if !self.state.lock().writer.has_due_entries() {
            return;
        }
        self.load_index_ends();
        let mut state = self.state.lock();
        if self.check_writable(&state).is_ok()
            && let Err(error) = state.writer.write_indexes_unless_full()
        {
            drop(self.poison("index write", error));
        }
    }

    /// Creates the active segment's indexes, or reads their last pages. Otherwise the kernel may have to read from the
    /// disk during the next index write, which holds the log's lock. The caller holds the structure lock. Blocks.
    pub(in crate::log) fn load_index_ends(&self) {
        let state = self.state.lock();
        if self.check_writable(&state).is_err() || state.writer.pending().0.is_empty() {
            return;
        }
        let segment = state.writer.segment.clone();
        drop(state);
        for index in [&segment.offset_index, &segment.time_index] {
            // The write reports an error that lasts.
            let _ = index.get_or_create().and_then(|file| file.read_at(&mut [0], file.len()?.saturating_sub(1)));
        }
    }

    /// Trims the sealed segments that are completely written, and the active one if appends have paused. Blocks.
    fn trim_padding(&self, has_paused: bool) -> io::Result<()> {
        let Some(_structure) = self.structure.try_lock() else { return Ok(()) };
        let state = self.state.lock();
        if self.check_writable(&state).is_err() {
            return Ok(());
        }
        let mut sealed = state.uncheckpointed.clone();
        sealed.retain(|segment| segment.is_padded() && !state.staging.has_data_for(segment));
        drop(state);
        sealed.iter().try_for_each(|segment| segment.trim())?;
        if has_paused { self.trim_active() } else { Ok(()) }
    }

    fn trim_active(&self) -> io::Result<()> {
        let Some(_writing) = self.mark.lock_writes().now_or_never() else { return Ok(()) };
        let mut state = self.state.lock();
        if !state.staging.is_idle() {
            return Ok(());
        }
        state.staging.target = None;
        let segment = state.writer.segment.clone();
        let Some(file) = segment.padded_file()? else { return Ok(()) };
        let last_append_ms = state.staging.last_append_ms;
        state.staging.current_write = Some(InFlightWrite::empty(state.end));
        drop(state);
        // Truncating a file releases its preallocated space.
        let trimmed = segment.trim().and_then(|()| segment.reserve(&self.config()));
        self.end_staged_write(Ok(DirectMode::Plain))?;
        let mut state = self.state.lock();
        state.changes += 1;
        state.mark_unsynced(&file, last_append_ms);
        drop(state);
        self.flush();
        trimmed
    }

    /// Makes the segments independent of the journal, before any change other than an append. Syncs the data that is
    /// durable only in the journal, then invalidates the ended history. Blocks.
    pub(in crate::log) fn detach_from_journal(&self, ended: &EndedHistory) -> io::Result<()> {
        ended.files.iter().try_for_each(|file| file.sync_now()).map_err(|error| self.on_sync_error(error))?;
        self.mark.journal().map_or(Ok(()), |journal| journal.invalidate([&*self.name], ended.next))
    }

    /// Starts a new log history. Nothing may be staged, because data that is only in the journal would be invalidated
    /// with the old history.
    pub(in crate::log) fn end_history(&self, state: &mut State) -> io::Result<EndedHistory> {
        if !state.staging.is_idle() {
            return Err(io::Error::other("staged data must be written before its journal entries are invalidated"));
        }
        let history = self.mark.begin_history();
        debug_assert!(state.history < history, "a new history voids all earlier journal entries");
        state.history = history;
        let mut ended = EndedHistory { files: Vec::new(), next: state.history };
        if self.mark.journal().is_some_and(|journal| journal.has_started()) {
            let segments = state.uncheckpointed.iter().chain(std::iter::once(&state.writer.segment));
            ended.files = segments.map(|segment| segment.log.get_or_create()).collect::<io::Result<_>>()?;
        }
        Ok(ended)
    }

    /// Notifies the listener of the current durable end.
    pub(in crate::log) fn notify_durable(&self) {
        let _in_order = self.notify_lock.lock();
        let listener = self.listener.lock().clone();
        listener.on_durable(self.durable_end());
    }

    /// Returns whether `flush.ms` requires a sync now, under page-cache durability. If so, call [`Self::flush`].
    pub fn flush_needed(&self, now_ms: i64) -> bool {
        let state = self.state.lock();
        let since = state.unsynced_since_ms.map(|since| now_ms.saturating_sub(since));
        since.is_some_and(|waited| waited >= state.config.flush_ms)
    }

    /// Requests that group commit sync all unsynced data.
    pub fn flush(&self) {
        self.state.lock().sync_requested = true;
        self.mark.mark();
    }
}
