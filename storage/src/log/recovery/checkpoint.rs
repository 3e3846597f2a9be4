//! Checkpoints write and sync all the state that crash recovery would otherwise rebuild from the batches, so that its
//! scan can start at the recovery point.

use std::{collections::BTreeSet, io, ops::Range, sync::Arc, time::Duration};

use crate::commit::group_commit::{SyncBatch, Syncable};
use crate::config::{CHECKPOINT_BYTES, CHECKPOINT_INTERVAL};
use crate::error::LogError;
use crate::io::{IoClass, handle_id, is_out_of_descriptors, is_resource_exhausted};
use crate::log::epochs::Epochs;
use crate::log::state::State;
use crate::log::{Log, files};
use crate::producer::snapshot;
use crate::segment::Segment;

/// Bytes at the end of the active segment that writeback leaves to the sync. An append blocks while the page it
/// extends, and everything queued before it, is being written. This is the size of the largest pages.
const WRITE_BACK_MARGIN_BYTES: u64 = 2 << 20;

/// Number of writeback passes. Each covers the data appended during the previous one.
const WRITE_BACK_PASSES: usize = 3;

/// How long retention and compaction wait for the writes that keep a log from its checkpoint.
const RETENTION_WAIT: Duration = Duration::from_secs(5);

/// The state that a checkpoint writes, captured under the lock.
struct CheckpointPlan {
    batch: SyncBatch,
    snapshot: Vec<u8>,
    /// `None` if the leader epoch file is up to date.
    epochs: Option<Epochs>,
    /// Segments whose indexes must be synced, including the active one.
    segments: Vec<Arc<Segment>>,
    bytes: u64,
}

impl Log {
    /// Returns the time of the last [`Self::checkpoint`] if another is due: after 16 MiB of writes, or after a minute
    /// with any append.
    pub(crate) fn checkpoint_due(&self, now_ms: i64) -> Option<i64> {
        let state = self.state.lock();
        let waited = now_ms.saturating_sub(state.last_checkpoint_ms);
        let interval = i64::try_from(CHECKPOINT_INTERVAL.as_millis()).unwrap_or(i64::MAX);
        let due = !state.closed
            && state.recovery_point < state.end
            && (written_since_checkpoint(&state) >= CHECKPOINT_BYTES || waited / intervals_to_wait(&state) >= interval);
        due.then_some(state.last_checkpoint_ms)
    }

    /// Returns the bytes appended since the last checkpoint, which crash recovery would have to scan.
    #[cfg(test)]
    pub(crate) fn uncheckpointed_bytes(&self) -> u64 {
        self.state.lock().uncheckpointed_bytes
    }

    /// Like [`Self::uncheckpointed_bytes`], without the staged data, which the journal's size bounds.
    pub(crate) fn written_since_checkpoint(&self) -> u64 {
        written_since_checkpoint(&self.state.lock())
    }

    /// Checkpoints everything appended so far: writes out staged data and syncs segments, indexes, leader epochs and a
    /// producer snapshot. Returns the new recovery point, where crash recovery starts once the directory has saved it
    /// in its checkpoint file. Returns the old one if an in-flight group commit write takes too long. Blocks.
    pub fn checkpoint(&self, now_ms: i64) -> Result<i64, LogError> {
        self.write_checkpoint(now_ms, false)
    }

    /// Like [`Self::checkpoint`], but waits longer for a write in flight, which a log on a busy disk always has. Tries
    /// once if no time passes meanwhile, as when this thread also runs the commits.
    pub(in crate::log) fn checkpoint_after_writes(&self, now_ms: i64) -> Result<(), LogError> {
        let end = self.log_end_offset();
        let now = || self.health().scheduler().now().unwrap_or_default();
        let started = now();
        while self.checkpoint(now_ms)? < end.min(self.log_end_offset()) {
            let waited = now().saturating_sub(started);
            if waited.is_zero() || waited >= RETENTION_WAIT {
                break;
            }
        }
        Ok(())
    }

    /// Stops appends and makes everything durable, for a clean shutdown. Returns the recovery point, which equals the
    /// log end offset. Blocks.
    pub fn close(&self, now_ms: i64) -> Result<i64, LogError> {
        self.write_checkpoint(now_ms, true)
    }

    /// Writes back most of the dirty pages ahead of the sync.
    fn write_back(&self) -> Result<(), LogError> {
        let (sealed, active, uncheckpointed) = {
            let state = self.state.lock();
            self.check_writable(&state)?;
            (state.uncheckpointed.clone(), state.writer.segment.clone(), state.uncheckpointed_bytes)
        };
        let io = self.health().io(IoClass::Checkpoint);
        let write = |segment: &Segment, part: Range<u64>| {
            let written = if part.is_empty() {
                Ok(())
            } else {
                segment.log.get_or_create().and_then(|log| io.write_back(&*log, part))
            };
            written.map_err(|error| self.on_sync_error(error))
        };
        let begin = |segment: &Segment| segment.size().saturating_sub(uncheckpointed);
        sealed.iter().try_for_each(|segment| write(segment, begin(segment)..segment.size()))?;
        let mut from = begin(&active);
        for _ in 0..WRITE_BACK_PASSES {
            let end = active.size().saturating_sub(WRITE_BACK_MARGIN_BYTES);
            write(&active, from..end)?;
            from = end.max(from);
        }
        Ok(())
    }

    fn write_checkpoint(&self, now_ms: i64, closing: bool) -> Result<i64, LogError> {
        // What is left goes through the page cache, while appends wait.
        if self.journaled_bytes() >= self.mark.min_direct_bytes() && !self.health().is_poisoned() {
            self.mark.write_journaled_now();
        }
        let batch = {
            let _structure = self.structure.lock();
            self.restore_folder()?;
            if !closing {
                self.write_back()?;
                self.load_index_ends();
            }
            let plan = {
                let mut state = self.state.lock();
                self.check_writable(&state)?;
                if closing {
                    self.write_all_staged(&mut state)?;
                    if let Some(file) = state.writer.segment.padded_file()? {
                        // The plan trims it.
                        state.mark_unsynced(&file, now_ms);
                    }
                }
                if is_checkpointed(&state) {
                    state.last_checkpoint_ms = now_ms;
                    state.closed |= closing;
                    return Ok(state.end);
                }
                if !closing && !self.write_staged_for_checkpoint(&mut state)? {
                    // The write should be done by the next maintenance round.
                    return Ok(state.recovery_point);
                }
                let plan = plan(&mut state).map_err(|error| self.on_checkpoint_error(error))?;
                // Close only now, when disk errors are the only remaining way to fail.
                state.closed |= closing;
                plan
            };
            // A close that fails on a full disk can be repeated.
            self.execute_plan(&plan, closing).inspect_err(|_| self.state.lock().closed &= !closing)?;
            let mut state = self.state.lock();
            // The kernel reports a sync error only once. If another thread got it, our sync would still have succeeded.
            if self.health().is_poisoned() {
                return Err(LogError::Poisoned);
            }
            let end = plan.batch.end;
            debug_assert!(plan.batch.generation >= state.truncated_at, "no truncation overlaps a checkpoint");
            debug_assert!(state.recovery_point <= end, "only a truncation lowers the recovery point");
            state.epochs_on_disk = plan.epochs.or(state.epochs_on_disk.take());
            state.snapshots.insert(end);
            state.durable_snapshot = end;
            state.recovery_point = end;
            self.wake();
            // The last segment was active at planning time. If it has been sealed since, its final state is not synced.
            let sealed = plan.segments.split_last().map_or(&[][..], |(_, sealed)| sealed);
            state.uncheckpointed.retain(|segment| !sealed.iter().any(|synced| Arc::ptr_eq(synced, segment)));
            state.uncheckpointed_bytes = state.uncheckpointed_bytes.saturating_sub(plan.bytes);
            state.last_checkpoint_ms = now_ms;
            state.debug_check_structure();
            drop(state);
            self.drop_snapshots();
            plan.batch
        };
        let end = batch.end;
        self.complete_sync(&batch);
        Ok(end)
    }

    /// Poisons the directory, unless it only ran out of space or descriptors. In that case the recovery point simply
    /// does not advance.
    fn on_checkpoint_error(&self, error: io::Error) -> io::Error {
        if is_resource_exhausted(&error) { error } else { self.poison("checkpoint", error) }
    }

    fn execute_plan(&self, plan: &CheckpointPlan, closing: bool) -> io::Result<()> {
        // Below the recovery point, or after a clean shutdown, padding would count as corruption.
        let complete = &plan.segments[..plan.segments.len() - usize::from(!closing)];
        complete.iter().try_for_each(|segment| segment.trim()).map_err(|error| self.on_checkpoint_error(error))?;
        sync_plan(plan).map_err(|error| self.on_sync_error(error))?;
        let disk = self.resources.disk().as_ref();
        if let Some(epochs) = &plan.epochs {
            files::write_epochs(disk, &self.dir, epochs).map_err(|error| self.on_checkpoint_error(error))?;
        }
        // This comes last because it syncs the directory, and with it the entries of the index files.
        let written = files::replace_snapshot(disk, &self.dir, plan.batch.end, &plan.snapshot);
        written.map_err(|error| self.on_checkpoint_error(error))
    }

    /// Poisons the directory after a failed sync, whatever the error. Running out of descriptors to open the file is
    /// not a failed sync.
    pub(in crate::log) fn on_sync_error(&self, error: io::Error) -> io::Error {
        if is_out_of_descriptors(&error) { error } else { self.poison("sync", error) }
    }

    /// Removes old producer snapshots. Keeps those at segment base offsets, as Kafka does, and the two newest
    /// checkpointed ones, because the directory may not have saved the latest recovery point yet.
    pub(in crate::log) fn drop_snapshots(&self) {
        let state = self.state.lock();
        let recovery_point = state.recovery_point;
        let newest: Vec<i64> = state.snapshots.range(..=recovery_point).rev().take(2).copied().collect();
        let bases: Vec<i64> = state.segments().map(|segment| segment.base_offset).collect();
        let is_obsolete =
            |offset: i64| offset < recovery_point && !newest.contains(&offset) && bases.binary_search(&offset).is_err();
        drop(state);
        if let Err(error) = self.remove_snapshots(is_obsolete) {
            // The leftovers are harmless, and the next call retries.
            tracing::warn!(log = %self.name, %error, "failed to remove old producer snapshots; retrying at the next checkpoint");
        }
    }
}

fn written_since_checkpoint(state: &State) -> u64 {
    state.uncheckpointed_bytes.saturating_sub(state.staging.bytes())
}

/// Returns how many intervals pass between checkpoints. Each writes all the producers, so a large snapshot waits for
/// appends of a similar size.
fn intervals_to_wait(state: &State) -> i64 {
    const SMALL_SNAPSHOT_BYTES: u64 = 64 << 10;
    const MAX_INTERVALS: u64 = 10;
    let snapshot_bytes = (state.producers.len() * snapshot::ENTRY_SIZE) as u64;
    (snapshot_bytes / state.uncheckpointed_bytes.max(SMALL_SNAPSHOT_BYTES)).clamp(1, MAX_INTERVALS) as i64
}

/// Returns whether a checkpoint would have nothing new to write. A log that has never held a record needs none.
fn is_checkpointed(state: &State) -> bool {
    let snapshot = state.durable_snapshot == state.end || state.end == 0;
    let written = state.unsynced.is_empty() && state.staging.is_idle();
    snapshot && state.recovery_point == state.end && written && state.uncheckpointed.is_empty()
}

/// Syncs each file once.
fn sync_plan(plan: &CheckpointPlan) -> io::Result<()> {
    let mut files = plan.batch.files.clone();
    for segment in &plan.segments {
        files.extend(segment.files()?);
    }
    let mut synced = BTreeSet::new();
    files.retain(|file| synced.insert(handle_id(file)));
    files.iter().try_for_each(|file| file.sync_now())
}

fn plan(state: &mut State) -> io::Result<CheckpointPlan> {
    debug_assert!(state.staging.is_idle(), "a checkpoint covers only written records");
    state.writer.write_indexes()?;
    let mut segments = state.uncheckpointed.clone();
    debug_assert!(
        !segments.iter().any(|sealed| Arc::ptr_eq(sealed, &state.writer.segment)),
        "only sealed segments are trimmed"
    );
    segments.push(state.writer.segment.clone());
    Ok(CheckpointPlan {
        batch: SyncBatch {
            files: state.unsynced.iter().map(|unsynced| unsynced.file.clone()).collect(),
            whole: true,
            end: state.end,
            generation: state.changes,
            staged: Vec::new(),
        },
        snapshot: snapshot::encode(&state.producers),
        epochs: (state.epochs_on_disk.as_ref() != Some(&state.epochs)).then(|| state.epochs.clone()),
        segments,
        bytes: state.uncheckpointed_bytes,
    })
}
