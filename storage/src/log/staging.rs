//! Appends that are written late: taken on in memory, made durable by the journal, and written to their segment by group commit
//! once they are many.
//!
//! A page of the page cache costs more than the bytes in it: it has to be found, filled, written back and given up. So what is
//! appended goes into a frame of the journal, which makes it durable, and stays in the log's *runs*, the very buffers that
//! producers sent (`log/run.rs`), until there is a megabyte of it or the journal needs its room. Then it goes to the segment past the page
//! cache (`log/flight.rs`). Short runs go through it: they are not worth a write of their own.
//!
//! What is staged has its offsets, is in the indexes, and is in no file: [`State::written`](super::state::State::written) says how
//! far the files go. It counts once it is *framed*: all of it is in the journal. Readers find it in the
//! tail, which keeps all that is not written. The batches of a log are written in their order: as long as something is staged, all
//! that comes is staged behind it.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use goatq_protocol::record::Batch;
use parking_lot::MutexGuard;

use super::{
    Log,
    flight::{Flight, Target},
    run::{Held, Run},
    state::State,
};
use crate::{
    group_commit::What,
    io::{DirectMode, is_refusal},
    journal::Recent,
    segment::Segment,
};

/// A write that takes longer than this never ends.
const LONGEST_FLIGHT: Duration = Duration::from_secs(30);

/// How long a checkpoint waits for a write.
const PATIENCE: Duration = Duration::from_millis(100);

/// A run that has become so long is followed by another: frames are bounded.
const LONGEST_RUN: u64 = 1 << 20;

/// What a log has taken on and not written.
#[derive(Debug, Default)]
pub(super) struct Staging {
    runs: Vec<Run>,
    pub(super) flight: Option<Flight>,
    /// The disk had no room for it.
    pub(super) stuck: bool,
    /// Where the last write past the page cache went.
    pub(super) target: Option<Target>,
    /// When the last of it came, wall time.
    pub(super) at_ms: i64,
    /// Where the oldest began when [`Staging::is_old`] was asked last.
    seen: Option<i64>,
    /// Where the log ended when [`Staging::is_at_rest`] was asked last.
    ended: i64,
}

impl Staging {
    fn all(&self) -> impl Iterator<Item = &Run> {
        self.flight.iter().flat_map(Flight::runs).chain(&self.runs)
    }

    /// Whether all is written.
    pub(super) fn is_idle(&self) -> bool {
        self.runs.is_empty() && self.flight.is_none()
    }

    /// Whether group commit is writing.
    pub(super) fn in_flight(&self) -> bool {
        self.flight.is_some()
    }

    /// Whether there was no room for what is staged: nothing more can be taken on.
    pub(super) fn is_stuck(&self) -> bool {
        self.stuck
    }

    /// Bytes that are not in a file.
    pub(super) fn bytes(&self) -> u64 {
        self.all().map(|run| run.len).sum()
    }

    /// Bytes that only the journal has, as far as nobody is writing them.
    pub(super) fn framed_bytes(&self) -> u64 {
        self.runs.iter().take_while(|run| run.framed).map(|run| run.len).sum()
    }

    /// Where the first batch begins that is neither in a file nor in the journal.
    pub(super) fn first_unframed(&self) -> Option<i64> {
        self.all().find(|run| !run.framed).map(|run| run.from)
    }

    /// Where the first batch begins that is on its way to a file and not in the journal.
    pub(super) fn first_unframed_in_flight(&self) -> Option<i64> {
        self.flight.iter().flat_map(Flight::runs).find(|run| !run.framed).map(|run| run.from)
    }

    /// Whether a segment has bytes that are not in its file yet.
    pub(super) fn concerns(&self, segment: &Arc<Segment>) -> bool {
        self.all().any(|run| Arc::ptr_eq(&run.segment, segment))
    }

    /// Whether the oldest of it was there already when this was asked the last time.
    pub(super) fn is_old(&mut self) -> bool {
        let oldest = self.all().next().map(|run| run.from);
        if oldest.is_none() {
            self.target = None;
        }
        oldest.is_some() && std::mem::replace(&mut self.seen, oldest) == oldest
    }

    /// Whether there is nothing, and the log still ends at `end`, where it did when this was asked the last time.
    pub(super) fn is_at_rest(&mut self, end: i64) -> bool {
        std::mem::replace(&mut self.ended, end) == end && self.is_idle()
    }

    /// Forgets all of it: the log is cut or given up.
    pub(super) fn clear(&mut self) {
        *self = Staging::default();
    }

    /// What is to go into the journal: all that is not in it, but for what is on its way to a file.
    pub(super) fn offer(&mut self, name: &Arc<str>, history: u64) -> Vec<Recent> {
        let unframed = self.runs.iter_mut().filter(|run| !run.framed);
        let offers = unframed.map(|run| {
            run.offered = true;
            Recent {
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

    /// What was offered when the log ended at `end` is in the journal.
    pub(super) fn framed(&mut self, end: i64) {
        let flying = self.flight.iter_mut().flat_map(Flight::runs_mut);
        let offered = flying.chain(&mut self.runs).filter(|run| run.offered && run.from < end);
        offered.for_each(|run| run.framed = true);
    }

    /// What was in flight is to be written again.
    pub(super) fn take_back(&mut self) {
        let Some(flight) = self.flight.take() else { return };
        let later = std::mem::take(&mut self.runs);
        self.runs = flight.into_runs().chain(later).collect();
    }

    /// Takes out what is to be written of a log that ends at `end`, and where the rest begins.
    pub(super) fn take(&mut self, what: What, end: i64) -> (Vec<Run>, i64) {
        let count = match what {
            What::All => self.runs.len(),
            What::Journaled => self.runs.iter().take_while(|run| run.framed || run.partly).count(),
        };
        let later = self.runs.split_off(count);
        let end = later.first().map_or(end, |run| run.from);
        (std::mem::replace(&mut self.runs, later), end)
    }

    /// What the file has in the block where a run begins, see [`Target::edge_before`].
    pub(super) fn edge_before(&self, run: &Run) -> Option<Bytes> {
        self.target.as_ref()?.edge_before(run)
    }
}

impl Log {
    /// Whether batches are to be staged.
    pub(super) fn is_to_stage(&self, state: &mut State, bytes: u64) -> bool {
        if !state.staging.is_idle() {
            // What is in memory is bounded. While group commit writes, it is about to become less.
            return !self.mark.has_staged_enough() || !matches!(self.settle(state), Ok(true));
        }
        state.waits_for_syncs() && !self.mark.has_staged_enough() && self.mark.stages(bytes)
    }

    /// Takes batches on at the end of the growing segment; `kept` are their bytes.
    pub(super) fn stage(
        &self,
        state: &mut State,
        batches: &[Batch],
        kept: &[[Bytes; 2]],
        now_ms: i64,
    ) -> io::Result<()> {
        let segment = state.writer.segment.clone();
        let (position, from) = (state.writer.size(), state.end);
        let len = batches.iter().map(|batch| batch.size() as u64).sum();
        let staging = &mut state.staging;
        staging.at_ms = now_ms;
        let open = staging.runs.last().is_some_and(|run| {
            !run.offered && run.len.saturating_add(len) <= LONGEST_RUN && run.touches(&segment, position)
        });
        if !open {
            let file = segment.log.get()?;
            let held = Held::new(self.mark.staged().clone());
            let (chunks, offered, framed, partly) = (Vec::new(), false, false, false);
            staging.runs.push(Run { segment, file, position, len: 0, chunks, from, offered, framed, partly, held });
        }
        if let Some(run) = staging.runs.last_mut() {
            run.len += len;
            run.chunks.extend(kept.iter().flatten().filter(|chunk| !chunk.is_empty()).cloned());
            run.held.add(len);
        }
        state.changes += 1;
        for batch in batches {
            let position = state.writer.size();
            match state.writer.staged(position, batch.header()) {
                // The entries stay in memory until there is room.
                Err(error) if !is_refusal(&error) => return Err(self.poison("write of an index", error)),
                _ => {}
            }
            state.unproven_bytes = state.unproven_bytes.saturating_add(batch.size() as u64);
        }
        Ok(())
    }

    /// Writes what is staged through the page cache, unless group commit is writing. Whether everything is written.
    pub(super) fn settle(&self, state: &mut State) -> io::Result<bool> {
        if state.staging.in_flight() {
            return Ok(false);
        }
        if state.staging.runs.is_empty() {
            return Ok(true);
        }
        let edge = |run| state.staging.edge_before(run).unwrap_or_default();
        let written = state.staging.runs.iter().try_for_each(|run| run.write(&edge(run)));
        written.map_err(|error| self.stuck(state, error))?;
        let runs = std::mem::take(&mut state.staging.runs);
        let (before, end) = (state.durable, state.end);
        self.landed(state, &runs, end, DirectMode::Plain)?;
        if state.durable > before {
            // Who waits for it is told by the next turn: this may be called with locks held that the listener takes.
            state.untold = true;
            self.mark.mark();
        }
        Ok(true)
    }

    /// Everything is written when this returns. Blocks while group commit writes.
    pub(super) fn settle_fully(&self, state: &mut MutexGuard<'_, State>) -> io::Result<()> {
        if self.settle_within(state, LONGEST_FLIGHT)? {
            return Ok(());
        }
        Err(io::Error::new(io::ErrorKind::TimedOut, "a write of the log does not end"))
    }

    /// The same for a checkpoint, which can be tried again. Whether everything is written.
    pub(super) fn settle_soon(&self, state: &mut MutexGuard<'_, State>) -> io::Result<bool> {
        self.settle_within(state, PATIENCE)
    }

    fn settle_within(&self, state: &mut MutexGuard<'_, State>, patience: Duration) -> io::Result<bool> {
        while !self.settle(state)? {
            if self.flown.wait_for(state, patience).timed_out() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Waits until everything that was appended before this call is written, or the log has ended.
    pub(super) async fn written(&self) -> io::Result<()> {
        let target = self.log_end_offset();
        loop {
            let landed = self.landings.notified();
            let before = self.durable_end();
            let (done, after) = {
                let mut state = self.state.lock();
                let done = state.closed || state.written >= target || self.settle(&mut state)?;
                self.publish(&state);
                (done, state.durable)
            };
            if after > before {
                self.tell_durable();
            }
            if done {
                return Ok(());
            }
            landed.await;
        }
    }
}
