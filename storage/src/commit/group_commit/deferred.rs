//! Deferred writes: moves staged data, whether journaled or not, to the segments.
//!
//! These callers write a log's staged data, one at a time (`Slot::writing`): file commits, for data that the journal
//! does not accept; the deferred-write loop, for logs with much or old journaled data; a pass; a checkpoint; and the
//! thread for throttled appends.

use std::{
    future::ready,
    io,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{StreamExt, stream};

use super::blocks::{BlockWrite, Progress, Writer};
use super::pass::LOG_GROUP;
use super::round::DirtyLog;
use super::{DirtyMark, GroupCommit, MIN_STAGING_BYTES, Shared, Slot, Syncable};
use crate::commit::journal::Journal;
use crate::io::block_on::block_on;
use crate::io::direct::ALIGNMENT;
use crate::io::{DirectMode, IoClass};

/// Guards an in-flight write, and reports it as interrupted if dropped before completion.
struct WriteGuard<'a> {
    log: &'a dyn Syncable,
    ended: bool,
}

impl WriteGuard<'_> {
    fn end(mut self, result: io::Result<DirectMode>) -> io::Result<()> {
        self.ended = true;
        self.log.complete_write(result)
    }
}

impl Drop for WriteGuard<'_> {
    fn drop(&mut self) {
        if !self.ended {
            // The result only repeats that the write did not complete.
            let _interrupted = self.log.complete_write(Err(io::ErrorKind::Interrupted.into()));
        }
    }
}

/// Returns the journaled bytes at which a log is written: between three quarters of `max_bytes` and all of it. With one
/// size for all, evenly loaded logs would become due together, and commits would share the disk with that burst.
fn write_back_bytes(max_bytes: u64, log_id: u64) -> u64 {
    const STEPS: u64 = 1024;
    /// The golden section of the steps, which spreads any number of consecutive ids evenly.
    const STRIDE: u64 = 633;
    max_bytes - max_bytes / 4 / STEPS * (log_id.wrapping_mul(STRIDE) % STEPS)
}

impl GroupCommit {
    /// Schedules a deferred write for each log of a frame that has accumulated enough journaled data.
    pub(super) fn schedule_due_writes(&self, logs: &[DirtyLog], journal: &Journal) {
        for DirtyLog { slot, log, batch, .. } in logs {
            let added = batch.staged.iter().map(|write| write.len() as u64).sum();
            slot.journaled_since_pass.fetch_add(added, Ordering::Relaxed);
            if log.journaled_bytes() >= write_back_bytes(journal.limits().late_bytes, slot.id) {
                self.shared.schedule_write(slot);
            }
        }
    }

    /// Runs deferred writes as they are scheduled. Never returns.
    pub(super) async fn deferred_write_loop(&self) {
        loop {
            self.shared.write_scheduled.notified().await;
            self.write_deferred().await;
        }
    }

    /// Writes out the logs whose journaled data is large or old, and returns their number. [`GroupCommit::run`] does
    /// this in the background; tests call it directly.
    pub async fn write_deferred(&self) -> usize {
        let write = |slot: Arc<Slot>| async move {
            self.shared.write_out(&slot, Writer::of_journaled(IoClass::WriteBack), &|_| ()).await
        };
        let writes = stream::iter(std::iter::from_fn(|| self.shared.next_write().map(write)));
        writes
            .buffer_unordered(LOG_GROUP)
            .boxed()
            .fold(0, |count, is_written| ready(count + usize::from(is_written)))
            .await
    }

    /// Runs periodic maintenance, about once a second. Staged data shares `memory` with the tail cache.
    pub(crate) fn maintain(&self, memory: u64) {
        let shared = &self.shared;
        shared.buffers.trim();
        drop(shared.update_shortage());
        let memory = memory.max(MIN_STAGING_BYTES).min(shared.staging_memory.load(Ordering::Relaxed));
        shared.flow.lock().on_tick(memory, self.staged_bytes() > 0);
        if let Some(journal) = self.journal() {
            journal.trim_buffer();
        }
    }

    /// Starts the write-back that maintenance has made due.
    pub(crate) fn wake_write_back(&self) {
        self.shared.wake_write_back();
    }
}

impl DirtyMark {
    /// Returns a number that no other log of this group commit has.
    pub(crate) fn id(&self) -> u64 {
        self.slot.id
    }

    /// Excludes other writers of the log's staged data.
    pub(crate) async fn lock_writes(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.slot.writing.lock().await
    }

    /// Schedules the write of the log's staged data, and retries data that the journal had no space for.
    pub(crate) fn write_staged(&self) {
        self.shared.schedule_write(&self.slot);
        self.mark();
    }

    /// Schedules a write of the log's journaled data ahead of other logs.
    pub(crate) fn write_urgently(&self) {
        self.shared.schedule_urgent_write(&self.slot);
    }

    /// Writes the log's journaled data on this thread, unless another write is in progress. Blocks.
    pub(crate) fn write_journaled_now(&self) {
        if let Ok(_guard) = self.slot.writing.try_lock() {
            block_on(self.shared.write_locked(&self.slot, Writer::of_journaled(IoClass::Checkpoint), &|_| ()));
        }
    }
}

impl Shared {
    /// Writes a log's staged data and returns whether that succeeded. The log itself reports a full or failed disk.
    pub(super) async fn write_out(&self, slot: &Slot, writer: Writer, progress: Progress<'_>) -> bool {
        let _work = self.health.stall().begin_work();
        let _guard =
            if writer == Writer::COMMIT { slot.writing.lock_for_commit().await } else { slot.writing.lock().await };
        self.write_locked(slot, writer, progress).await
    }

    async fn write_locked(&self, slot: &Slot, writer: Writer, progress: Progress<'_>) -> bool {
        let log = slot.log.upgrade();
        let is_write_back = writer != Writer::COMMIT;
        let journaled_bytes =
            if is_write_back { u64::MAX } else { log.as_ref().map_or(0, |log| log.journaled_bytes()) };
        let begun = log.as_ref().map_or(Ok(None), |log| log.begin_write(writer.scope));
        let has_failed = begun.is_err();
        let (Some(log), Ok(Some(blocks))) = (log, begun) else {
            progress(1.0);
            return !has_failed;
        };
        let writing = WriteGuard { log: &*log, ended: false };
        // A write repeats up to a block of the previous one.
        let bytes = blocks.iter().map(BlockWrite::len).sum::<usize>().saturating_sub(ALIGNMENT) as u64;
        let written_back_bytes = bytes.min(journaled_bytes);
        let _counted = (bytes > 0).then(|| self.begin_segment_write());
        let progress = |part: f64| {
            progress(part);
            let traffic = &mut self.shortage.lock().traffic;
            traffic.written_back_bytes += part * written_back_bytes as f64;
            let is_small = slot.is_bypassing.load(Ordering::Relaxed);
            let written_once = if is_small { &mut traffic.bypassed_bytes } else { &mut traffic.large_bytes };
            *written_once += part * (bytes - written_back_bytes) as f64;
        };
        let result = self.buffers.write(blocks, self.health.scheduler(), &slot.writing, writer, &progress).await;
        self.blocks_written.fetch_add(1, Ordering::Relaxed);
        writing.end(result).is_ok()
    }

    /// Queues a write for the next [`Shared::wake_write_back`].
    fn schedule_write(&self, slot: &Arc<Slot>) {
        slot.write_due.store(true, Ordering::Release);
        if !slot.write_queued.swap(true, Ordering::AcqRel) {
            self.queue.lock().write_due.push_back(slot.clone());
        }
    }

    fn schedule_urgent_write(&self, slot: &Arc<Slot>) {
        if !slot.write_urgent.swap(true, Ordering::AcqRel) {
            self.queue.lock().write_urgent.push_back(slot.clone());
            self.write_scheduled.notify_one();
        }
    }

    /// Takes the next log to write. Data journaled from here on can schedule it again.
    fn next_write(&self) -> Option<Arc<Slot>> {
        let mut queue = self.queue.lock();
        if let Some(slot) = queue.write_urgent.pop_front() {
            slot.write_urgent.swap(false, Ordering::AcqRel);
            slot.write_due.store(false, Ordering::Release);
            return Some(slot);
        }
        while let Some(slot) = queue.write_due.pop_front() {
            slot.write_queued.swap(false, Ordering::AcqRel);
            if slot.write_due.swap(false, Ordering::AcqRel) {
                return Some(slot);
            }
        }
        None
    }
}
