//! Staged appends: buffered in memory, made durable by the journal, and written to their segment by group commit once
//! enough have accumulated.
//!
//! A page cache page costs more than copying its bytes: it must be allocated, filled, written back and reclaimed. An
//! append therefore goes into a journal frame, which makes it durable, and stays in the log's *runs* (`run.rs`), which
//! share their buffers with the tail cache. Write-back moves the runs to the segment with direct I/O (`in_flight`).
//! Short runs go through the page cache, because they do not justify a disk write of their own.
//!
//! Staged batches have offsets and index entries but are not in a segment file;
//! [`State::written`](crate::log::state::State::written) is the offset at which the files end. A run may be
//! acknowledged once all of it is in the journal. Readers get staged batches from the tail cache, which pins them.
//! Batches are written in log order, so while anything is staged, all later appends are staged too.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use goatq_protocol::record::Batch;

use super::in_flight::{DirectTarget, InFlightWrite};
use super::run::{Run, merge_adjacent};
use crate::cache::tail;
use crate::commit::group_commit::WriteScope;
use crate::commit::journal::StagedWrite;
use crate::health::StagedBytes;
use crate::io::DirectMode;
use crate::io::waits::BriefGuard;
use crate::layout::names::CLUSTER_METADATA_DIR;
use crate::log::Log;
use crate::log::state::State;
use crate::segment::Segment;

/// A write that takes longer than this is considered hung.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a checkpoint waits for an in-flight write.
const CHECKPOINT_WAIT_TIMEOUT: Duration = Duration::from_millis(100);

/// A new run starts at this size, because frames are limited in size.
const MAX_RUN_BYTES: u64 = 1 << 20;

/// The data that a log has accepted but not yet written to its segments.
#[derive(Debug, Default)]
pub(in crate::log) struct Staging {
    runs: Vec<Run>,
    pub(in crate::log) current_write: Option<InFlightWrite>,
    /// The last write failed for lack of disk space or file descriptors.
    pub(in crate::log) out_of_space: bool,
    /// The log waits for the thread that writes throttled appends.
    pub(super) is_throttled: bool,
    /// The target of the last direct write.
    pub(in crate::log) target: Option<DirectTarget>,
    /// Wall-clock time of the last staged append.
    pub(in crate::log) last_append_ms: i64,
    /// Start offset of the oldest run at the last call of [`Staging::age`].
    last_seen_oldest: Option<i64>,
    /// The earlier calls that have seen that run.
    oldest_age: u32,
    /// The log end offset at the last call of [`Staging::has_paused`].
    last_seen_end: i64,
}

impl Staging {
    fn all(&self) -> impl Iterator<Item = &Run> {
        self.current_write.iter().flat_map(InFlightWrite::runs).chain(&self.runs)
    }

    /// Returns whether everything has been written.
    pub(in crate::log) fn is_idle(&self) -> bool {
        self.runs.is_empty() && self.current_write.is_none()
    }

    /// Returns whether a group commit write is in flight.
    pub(in crate::log) fn in_flight(&self) -> bool {
        self.current_write.is_some()
    }

    /// Returns whether staged data is waiting for disk space. The log accepts no appends meanwhile.
    pub(in crate::log) fn is_out_of_space(&self) -> bool {
        self.out_of_space
    }

    /// Returns the number of staged bytes.
    pub(in crate::log) fn bytes(&self) -> u64 {
        self.all().map(|run| run.len).sum()
    }

    /// Returns the number of bytes that are only in the journal and are not being written.
    pub(in crate::log) fn journaled_bytes(&self) -> u64 {
        self.runs.iter().take_while(|run| run.journaled).map(|run| run.len).sum()
    }

    /// Returns the number of bytes that are neither in a file nor in the journal.
    pub(super) fn unjournaled_bytes(&self) -> u64 {
        self.all().filter(|run| !run.journaled).map(|run| run.len).sum()
    }

    /// Returns the start offset of the first run that is neither in a file nor in the journal.
    pub(in crate::log) fn first_unjournaled(&self) -> Option<i64> {
        self.all().find(|run| !run.journaled).map(|run| run.from)
    }

    /// Returns the start offset of the first in-flight run that is not in the journal.
    pub(in crate::log) fn first_unjournaled_in_flight(&self) -> Option<i64> {
        self.current_write.iter().flat_map(InFlightWrite::runs).find(|run| !run.journaled).map(|run| run.from)
    }

    /// Returns whether a run that is only in memory starts below `offset`.
    pub(in crate::log) fn has_unstored_below(&self, offset: i64) -> bool {
        self.all().take_while(|run| run.from < offset).any(|run| !run.journaled && !run.partly_journaled)
    }

    /// Returns whether a segment has staged data.
    pub(in crate::log) fn has_data_for(&self, segment: &Arc<Segment>) -> bool {
        self.all().any(|run| Arc::ptr_eq(&run.segment, segment))
    }

    /// Returns at how many earlier calls the oldest run was already staged.
    pub(in crate::log) fn age(&mut self) -> u32 {
        let oldest = self.all().next().map(|run| run.from);
        if oldest.is_none() {
            self.target.iter_mut().for_each(DirectTarget::close);
        }
        let is_same = std::mem::replace(&mut self.last_seen_oldest, oldest) == oldest;
        self.oldest_age = if is_same && oldest.is_some() { self.oldest_age.saturating_add(1) } else { 0 };
        self.oldest_age
    }

    /// Returns whether a segment other than `active` has staged data.
    pub(in crate::log) fn has_sealed_data(&self, active: &Arc<Segment>) -> bool {
        self.all().next().is_some_and(|run| !Arc::ptr_eq(&run.segment, active))
    }

    /// Returns whether the log end offset, `end`, is unchanged since the previous call.
    pub(in crate::log) fn has_paused(&mut self, end: i64) -> bool {
        std::mem::replace(&mut self.last_seen_end, end) == end
    }

    /// Discards all staged data, when the log is truncated or abandoned.
    pub(in crate::log) fn clear(&mut self) {
        *self = Staging::default();
    }

    /// Returns the runs to offer to the journal: all that are neither journaled nor in flight.
    pub(in crate::log) fn offer(&mut self, name: &Arc<str>, history: u64) -> Vec<StagedWrite> {
        let unjournaled = self.runs.iter_mut().filter(|run| !run.journaled);
        let offers = unjournaled.map(|run| {
            run.offered = true;
            StagedWrite {
                name: name.clone(),
                history,
                segment: run.segment.base_offset,
                position: run.position,
                data: run.chunks.clone(),
                file: run.file.clone(),
            }
        });
        offers.collect()
    }

    /// Marks the offered runs below offset `end` as journaled.
    pub(in crate::log) fn mark_journaled(&mut self, end: i64) {
        let writing = self.current_write.iter_mut().flat_map(InFlightWrite::runs_mut);
        let offered = writing.chain(&mut self.runs).filter(|run| run.offered && run.from < end);
        offered.for_each(|run| run.journaled = true);
        // A log then has few runs, however long they wait.
        merge_adjacent(&mut self.runs, |run| run.journaled);
    }

    /// Requeues the in-flight runs so that they are written again.
    pub(in crate::log) fn requeue(&mut self) {
        let Some(current_write) = self.current_write.take() else { return };
        let later = std::mem::take(&mut self.runs);
        self.runs = current_write.into_runs().chain(later).collect();
    }

    /// Takes the runs to write, given the log end offset `end`. Also returns the offset at which the remaining runs
    /// start.
    pub(in crate::log) fn take(&mut self, scope: WriteScope, end: i64) -> (Vec<Run>, i64) {
        debug_assert!(self.current_write.is_none(), "one thread at a time writes a log's staged data");
        let count = match scope {
            WriteScope::All => self.runs.len(),
            WriteScope::Journaled => self.runs.iter().take_while(|run| run.journaled || run.partly_journaled).count(),
        };
        let later = self.runs.split_off(count);
        let end = later.first().map_or(end, |run| run.from);
        (std::mem::replace(&mut self.runs, later), end)
    }

    /// Returns the bytes that precede a run in its first block; see [`DirectTarget::partial_block_before`].
    pub(in crate::log) fn partial_block_before(&self, run: &Run) -> Option<Bytes> {
        self.target.as_ref()?.partial_block_before(run)
    }
}

impl Log {
    /// Returns whether an append should be staged.
    pub(in crate::log) fn should_stage(&self, state: &State, bytes: u64) -> bool {
        if !state.staging.is_idle() {
            return true;
        }
        if !state.waits_for_syncs() {
            return self.is_throttled();
        }
        // The loss of a journal disk must not damage the metadata log.
        let avoids_journal =
            || &*self.name == CLUSTER_METADATA_DIR && self.mark.journal().is_some_and(|it| it.external_dir().is_some());
        self.mark.should_stage(bytes) && !avoids_journal()
    }

    /// Stages batches at the end of the active segment. `encoded` holds their bytes.
    pub(in crate::log) fn stage(
        &self,
        state: &mut State,
        batches: &[Batch],
        encoded: &[tail::Held],
        now_ms: i64,
    ) -> io::Result<()> {
        let segment = state.writer.segment.clone();
        let position = state.writer.size();
        let from = state.end;
        let len = batches.iter().map(|batch| batch.size() as u64).sum();
        let staging = &mut state.staging;
        staging.last_append_ms = now_ms;
        let can_extend = staging.runs.last().is_some_and(|run| {
            !run.offered && run.len.saturating_add(len) <= MAX_RUN_BYTES && run.ends_at(&segment, position)
        });
        if !can_extend {
            debug_assert!(staging.runs.last().is_none_or(|run| run.from < from), "staged runs are in log order");
            let file = segment.log.get()?;
            let charge = StagedBytes::new(self.health().staged().clone());
            staging.runs.push(Run {
                segment,
                file,
                position,
                len: 0,
                chunks: Vec::new(),
                from,
                offered: false,
                journaled: false,
                partly_journaled: false,
                charge,
            });
        }
        if let Some(run) = staging.runs.last_mut() {
            run.len += len;
            run.chunks.extend(encoded.iter().flat_map(|held| &held.chunks).filter(|chunk| !chunk.is_empty()).cloned());
            run.charge.add(len);
        }
        self.mark.record_arrival(len, len + batches.len() as u64 * tail::OVERHEAD);
        state.changes += 1;
        for batch in batches {
            let position = state.writer.size();
            state.writer.record_staged(position, batch.header()).map_err(|error| self.poison("index write", error))?;
            state.uncheckpointed_bytes = state.uncheckpointed_bytes.saturating_add(batch.size() as u64);
        }
        Ok(())
    }

    /// Writes the staged data through the page cache, unless a group commit write is in flight. Returns whether
    /// everything is written.
    pub(in crate::log) fn try_write_staged(&self, state: &mut State) -> io::Result<bool> {
        if state.staging.in_flight() {
            return Ok(false);
        }
        if state.staging.runs.is_empty() {
            return Ok(true);
        }
        let partial_block = |run| state.staging.partial_block_before(run).unwrap_or_default();
        let result = state.staging.runs.iter().try_for_each(|run| run.write(&partial_block(run)));
        result.map_err(|error| self.on_staged_write_error(state, error))?;
        let runs = std::mem::take(&mut state.staging.runs);
        let before = state.durable;
        let end = state.end;
        self.mark_written(state, &runs, end, DirectMode::Plain);
        self.write_done_async.notify_waiters();
        if state.durable > before {
            // Leave the notification to the next commit round, because the caller may hold locks that the listener
            // takes.
            state.notify_pending = true;
            self.mark.mark();
        }
        Ok(true)
    }

    /// Like [`Self::try_write_staged`], for a thread that serves requests: leaves more than `max_bytes` to write-back.
    pub(in crate::log) fn write_or_schedule(&self, state: &mut State, max_bytes: u64) -> io::Result<bool> {
        let would_fail = state.staging.out_of_space || self.health().is_poisoned();
        if state.staging.journaled_bytes() <= max_bytes || would_fail {
            return self.try_write_staged(state);
        }
        self.mark.write_urgently();
        Ok(false)
    }

    /// Writes out all staged data. Blocks while a group commit write is in flight.
    pub(in crate::log) fn write_all_staged(&self, state: &mut BriefGuard<'_, State>) -> io::Result<()> {
        if self.write_staged_within(state, WRITE_TIMEOUT)? {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for a segment write to complete"))
    }

    /// Writes out staged data with a short timeout, for a checkpoint, which can be retried. Returns whether everything
    /// is written.
    pub(in crate::log) fn write_staged_for_checkpoint(&self, state: &mut BriefGuard<'_, State>) -> io::Result<bool> {
        self.write_staged_within(state, CHECKPOINT_WAIT_TIMEOUT)
    }

    fn write_staged_within(&self, state: &mut BriefGuard<'_, State>, timeout: Duration) -> io::Result<bool> {
        while !self.try_write_staged(state)? {
            if !self.health().disk().completes_in_background() || !state.wait_for(&self.write_done, timeout) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until everything appended before this call is written, or the log is closed.
    pub(in crate::log) async fn wait_until_written(&self) -> io::Result<()> {
        self.wait_for_truncation().await;
        let target = self.log_end_offset();
        loop {
            let write_done = self.write_done_async.notified();
            let before = self.durable_end();
            let (done, after) = {
                let mut state = self.state.lock();
                let done =
                    state.closed || state.written >= target || self.write_or_schedule(&mut state, MAX_RUN_BYTES)?;
                self.publish(&state);
                (done, state.durable)
            };
            if after > before {
                self.notify_durable();
            }
            if done {
                return Ok(());
            }
            write_done.await;
        }
    }
}
