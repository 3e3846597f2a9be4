//! Deferred writes: moves staged data, whether journaled or not, to the segments.
//!
//! Three callers write a log's staged data, one at a time (`Slot::writing`): file commits, for data that the journal
//! does not accept; the deferred-write loop, for logs with much journaled data; and the loop that frees the journal,
//! for all data in the slots to be freed.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{StreamExt, future::join_all, stream};

use super::blocks::MAX_BACKGROUND_WRITES;
use super::round::DirtyLog;
use super::{GroupCommit, Slot, Syncable, WriteScope};
use crate::commit::journal::Journal;
use crate::io::DirectMode;

/// Number of files synced concurrently to free the journal. Low enough not to starve commit rounds.
const MAX_BACKGROUND_SYNCS: usize = 16;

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

impl GroupCommit {
    /// Writes a log's staged data and returns whether that succeeded. The log itself reports a full or failed disk.
    pub(super) async fn write_out(&self, slot: &Slot, scope: WriteScope) -> bool {
        let _guard = slot.writing.lock().await;
        let Some(log) = slot.log.upgrade() else { return true };
        let blocks = match log.begin_write(scope) {
            Ok(None) => return true,
            Ok(Some(blocks)) => blocks,
            Err(_) => return false,
        };
        let writing = WriteGuard { log: &*log, ended: false };
        let result = self.shared.buffers.write(blocks, scope).await;
        self.shared.blocks_written.fetch_add(1, Ordering::Relaxed);
        writing.end(result).is_ok()
    }

    /// Schedules a deferred write for each log of a frame that has accumulated enough journaled data.
    pub(super) fn schedule_due_writes(&self, logs: &[DirtyLog], journal: &Journal) {
        let threshold = journal.limits().late_bytes;
        logs.iter()
            .filter(|member| member.log.journaled_bytes() >= threshold)
            .for_each(|member| self.shared.schedule_write(&member.slot));
    }

    /// Runs deferred writes as they are scheduled. Never returns.
    pub(super) async fn deferred_write_loop(&self) {
        loop {
            self.shared.write_scheduled.notified().await;
            while self.write_deferred().await > 0 {}
        }
    }

    /// Writes out the logs whose journaled data is large or old, and returns their number. [`GroupCommit::run`] does
    /// this in the background; tests call it directly.
    pub async fn write_deferred(&self) -> usize {
        let due = std::mem::take(&mut self.shared.queue.lock().write_due);
        // Data journaled from here on can schedule these logs again.
        due.iter().for_each(|slot| slot.write_due.store(false, Ordering::Release));
        self.write_in_background(due).await.into_iter().filter(|written| *written).count()
    }

    /// Writes a few logs at a time, so that a commit of one of the remaining logs does not have to wait.
    async fn write_in_background(&self, slots: Vec<Arc<Slot>>) -> Vec<bool> {
        let writes = slots.into_iter().map(|slot| async move { self.write_out(&slot, WriteScope::Journaled).await });
        stream::iter(writes).buffer_unordered(MAX_BACKGROUND_WRITES).collect().await
    }

    /// Frees journal slots whenever that is due. Never returns.
    pub(super) async fn free_journal_loop(&self) {
        loop {
            self.shared.journal_offered.notified().await;
            while self.free_slots(true).await > 0 {}
        }
    }

    /// Frees the journal slots that are due: writes their data to the segments, then syncs those files. Returns the
    /// number of slots freed. [`GroupCommit::run`] does this in the background; tests call it directly.
    pub async fn free_journal(&self) -> usize {
        self.free_slots(false).await
    }

    /// Frees the slots that are due. With `paced`, syncs a few files after every few appends instead of thousands at
    /// once, because appends would wait for the resulting file system transactions.
    async fn free_slots(&self, paced: bool) -> usize {
        let Some(journal) = &self.shared.journal else { return 0 };
        let has_space = || self.shared.health.has_space();
        let Some(due) = journal.due(!has_space()) else { return 0 };
        let owners: Vec<Arc<Slot>> = {
            let queue = self.shared.queue.lock();
            due.owners.iter().filter_map(|owner| queue.logs.get(owner).cloned()).collect()
        };
        let written = self.write_in_background(owners).await;
        if written.contains(&false) || self.shared.orphaned.load(Ordering::Acquire) {
            return 0;
        }
        for (at, files) in due.files.chunks(MAX_BACKGROUND_SYNCS).enumerate() {
            while paced && has_space() && !journal.may_sync_more(&due, at * MAX_BACKGROUND_SYNCS) {
                self.shared.journal_offered.notified().await;
            }
            join_all(files.iter().map(|file| self.sync(file))).await;
            if self.shared.health.is_poisoned() {
                return 0;
            }
        }
        journal.release(&due)
    }

    /// Runs periodic maintenance, about once a second: retries failed attempts and frees unused buffers.
    pub(crate) fn maintain(&self) {
        self.shared.buffers.pool.trim();
        self.shared.journal_offered.notify_one();
    }
}

impl super::DirtyMark {
    /// Returns a number that no other log of this group commit has.
    pub(crate) fn id(&self) -> u64 {
        self.slot.id
    }

    /// Schedules the write of the log's staged data, and retries data that the journal had no space for.
    pub(crate) fn write_staged(&self) {
        self.shared.schedule_write(&self.slot);
        self.mark();
    }
}

impl super::Shared {
    fn schedule_write(&self, slot: &Arc<Slot>) {
        if !slot.write_due.swap(true, Ordering::AcqRel) {
            self.queue.lock().write_due.push(slot.clone());
            self.write_scheduled.notify_one();
        }
    }
}
