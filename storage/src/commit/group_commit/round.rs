//! One commit round: takes the dirty logs, routes their staged data, and writes one journal frame for all small
//! appends.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::FutureExt;
use futures_util::future::{join, join_all, join3};

use super::{GroupCommit, Slot, SyncBatch, Syncable};
use crate::commit::journal::{Frame, Journal, Route};
use crate::io::scheduler::Permit;
use crate::io::{DiskFile, is_out_of_space};

pub(super) type FlushObserver = Box<dyn Fn(Duration) + Send + Sync>;

/// A log taking part in a commit round.
pub(super) struct DirtyLog {
    pub(super) slot: Arc<Slot>,
    pub(super) log: Arc<dyn Syncable>,
    pub(super) batch: SyncBatch,
    /// See [`Offer::journaled_bytes`](crate::commit::journal::Offer::journaled_bytes).
    pub(super) journaled_bytes: Option<u64>,
}

/// The work of one commit round.
#[derive(Default)]
struct Round {
    /// Logs that the journal frame makes durable.
    journaled: Vec<DirtyLog>,
    frame: Option<Frame>,
    /// Logs that only have files to sync.
    sync_only: Vec<DirtyLog>,
    /// Logs whose staged data is written to their own files.
    to_files: Vec<DirtyLog>,
    /// The same, for small commits.
    to_files_in_turn: Vec<DirtyLog>,
}

impl GroupCommit {
    /// Reports how long each round and each file commit takes to make its logs durable. Only the first call has an
    /// effect.
    pub fn observe_flushes(&self, observer: impl Fn(Duration) + Send + Sync + 'static) {
        self.shared.flush_observer.get_or_init(|| Box::new(observer));
    }

    pub(super) fn record_flush(&self, started: Option<Duration>, committed_logs: usize) {
        if committed_logs > 0
            && let Some(observer) = self.shared.flush_observer.get()
            && let Some((started, now)) = started.zip(self.shared.health.scheduler().now())
        {
            observer(now.saturating_sub(started));
        }
    }

    /// Runs one commit round, including its file commits, making all currently dirty logs durable. Returns the number
    /// of logs committed, which is 0 if none was dirty or the directory is poisoned. For tests; [`GroupCommit::run`]
    /// does the same without waiting for file commits, or for the journal's next slot.
    pub async fn commit_round(&self) -> usize {
        let Round { journaled, frame, sync_only, mut to_files, to_files_in_turn } = self.begin_round();
        to_files.extend(to_files_in_turn);
        let (first, second, third) =
            join3(self.commit_frame(journaled, frame), self.sync_files(sync_only), self.commit_files(to_files)).await;
        if let Some(journal) = self.journal() {
            // A failure is logged, and the next round retries.
            let _ = journal.prepare_now(Some(self.health()));
        }
        self.end_round(first + second + third).await
    }

    /// Keeps a slot of the journal free for the rounds of [`GroupCommit::run`], until they end.
    pub async fn run_slots(&self) {
        let Some(journal) = self.journal() else { return };
        loop {
            self.until_stopped(journal.slot_due.notified()).await;
            if self.shared.running.is_closed() {
                return;
            }
            let _work = self.health().stall().begin_work();
            journal.keep_slot_free(self.health()).await;
            self.health().wake();
        }
    }

    /// Runs one commit round without waiting for file commits, so the next round can start as soon as the frame is
    /// written.
    pub(super) async fn commit_round_pipelined(&self) {
        let _work = self.shared.health.stall().begin_work();
        let Round { journaled, frame, mut sync_only, mut to_files, to_files_in_turn } = self.begin_round();
        if self.journal().is_some_and(|journal| journal.is_ready()) {
            // The sync of a `page-cache` topic's segment can take seconds, and must not delay frames.
            to_files.append(&mut sync_only);
        }
        self.shared.queue_file_commits(to_files, to_files_in_turn);
        let started = self.shared.health.scheduler().now();
        let (first, second) = join(self.commit_frame(journaled, frame), self.sync_files(sync_only)).await;
        self.record_flush(started, first + second);
        self.end_round(first + second).await;
    }

    /// Takes the dirty logs and decides how to commit each.
    fn begin_round(&self) -> Round {
        // Readiness must be checked before the logs' data is collected.
        let ready = self.shared.journal.as_ref().filter(|journal| journal.is_ready());
        let mut logs = self.take_dirty_logs();
        if ready.is_none()
            && let Some(journal) = &self.shared.journal
        {
            journal.missed(logs.len());
        }
        let sync_only = Vec::from_iter(logs.extract_if(.., |dirty_log| dirty_log.batch.staged.is_empty()));
        let mut staged = logs;
        let (routes, frame) = match ready {
            Some(journal) if !staged.is_empty() => self.shared.route(journal, &mut staged),
            _ => (vec![Route::Files; staged.len()], None),
        };
        let arrived = self.shared.arrived_memory.load(Ordering::Relaxed);
        self.shared.flow.lock().on_round(arrived, frame.as_ref().map_or(0, Frame::len) as u64);
        debug_assert_eq!(routes.len(), staged.len(), "a round leaves out no log with staged data");
        let mut round = Round { frame, sync_only, ..Round::default() };
        for (dirty_log, route) in staged.into_iter().zip(routes) {
            match route {
                Route::Frame => round.journaled.push(dirty_log),
                Route::Files => round.to_files.push(dirty_log),
                Route::FilesInTurn => round.to_files_in_turn.push(dirty_log),
                Route::NextRound => self.shared.mark(&dirty_log.slot),
            }
        }
        debug_assert_eq!(round.frame.is_none(), round.journaled.is_empty(), "a frame commits the journaled logs");
        round
    }

    /// Notifies all logs if the directory has failed. Returns the number of logs committed.
    async fn end_round(&self, logs: usize) -> usize {
        if self.shared.health.is_poisoned() {
            self.notify_poisoned().await;
            return 0;
        }
        self.shared.wake_write_back();
        self.shared.rounds.fetch_add(u64::from(logs > 0), Ordering::Relaxed);
        logs
    }

    /// Commits logs by writing the frame and syncing their unstaged data. Returns the number of logs committed.
    async fn commit_frame(&self, logs: Vec<DirtyLog>, frame: Option<Frame>) -> usize {
        let (Some(frame), Some(journal)) = (frame, &self.shared.journal) else { return 0 };
        let files: Vec<_> = logs.iter().flat_map(|dirty_log| &dirty_log.batch.files).collect();
        self.shared.syncs.fetch_add(files.len() as u64, Ordering::Relaxed);
        let scheduler = self.shared.health.scheduler();
        let permit = journal.external_dir().is_none().then(|| scheduler.start_frame(frame.len() as u64));
        let write = frame.write().inspect(|_| permit.into_iter().for_each(Permit::complete));
        let (written, _) = join(write, join_all(files.into_iter().map(|file| self.sync(file)))).await;
        let buffer = match written {
            Ok(buffer) => buffer,
            Err(error) if self.on_journal_error(journal, &error) => return self.commit_files(logs).await,
            Err(_) => return 0,
        };
        let committed = self.complete(&logs);
        self.shared.shortage.lock().traffic.frame_bytes += buffer.len() as f64;
        journal.complete_frame(buffer);
        self.shared.journaled.fetch_add(committed as u64, Ordering::Relaxed);
        self.schedule_due_writes(&logs, journal);
        committed
    }

    /// Handles a failed write to a slot. Returns whether the directory continues, without the journal.
    pub(super) fn on_journal_error(&self, journal: &Journal, error: &io::Error) -> bool {
        // The slot was preallocated, but copy-on-write file systems need new space to overwrite it.
        let is_full = is_out_of_space(error);
        if is_full {
            journal.disable();
        } else {
            let place = journal.external_dir().map(|dir| format!(" in {}", dir.display())).unwrap_or_default();
            self.shared.health.poison(&format!("journal write failed{place}: {error}"));
        }
        is_full
    }

    /// Syncs the files that the logs requested and notifies the logs. Returns the number of logs committed.
    pub(super) async fn sync_files(&self, logs: Vec<DirtyLog>) -> usize {
        let files: Vec<_> = logs.iter().flat_map(|dirty_log| &dirty_log.batch.files).collect();
        if files.is_empty() {
            return 0;
        }
        self.shared.syncs.fetch_add(files.len() as u64, Ordering::Relaxed);
        join_all(files.into_iter().map(|file| self.sync(file))).await;
        self.complete(&logs)
    }

    /// Notifies the logs that their syncs succeeded, unless anything in the directory has failed: the disk cannot be
    /// trusted then.
    fn complete(&self, logs: &[DirtyLog]) -> usize {
        if self.shared.health.is_poisoned() {
            return 0;
        }
        logs.iter().for_each(|dirty_log| dirty_log.log.complete_sync(&dirty_log.batch));
        self.shared.commits.fetch_add(logs.len() as u64, Ordering::Relaxed);
        logs.len()
    }

    /// Syncs one file. A failure poisons the directory immediately, so that cancelling the round before its other syncs
    /// finish cannot hide it. The next sync of the file may report success.
    pub(super) async fn sync(&self, file: &Arc<dyn DiskFile>) {
        if let Err(error) = file.sync().await {
            self.shared.health.poison(&format!("a sync failed: {error}"));
        }
    }

    /// Takes the dirty logs and collects their pending work.
    fn take_dirty_logs(&self) -> Vec<DirtyLog> {
        let dirty = std::mem::take(&mut self.shared.queue.lock().dirty);
        let mut logs = Vec::with_capacity(dirty.len());
        for slot in dirty {
            if slot.file_commit.lock().skip() {
                continue;
            }
            // Clear the flag before collecting the log's work, so that any later append marks it dirty again.
            slot.queued.swap(false, Ordering::AcqRel);
            let Some(log) = slot.log.upgrade() else { continue };
            if self.shared.health.is_poisoned() {
                continue;
            }
            if let Some(batch) = log.begin_sync() {
                logs.push(DirtyLog { slot, log, batch, journaled_bytes: None });
            }
        }
        logs
    }

    /// Notifies every log, once, that the directory is poisoned, and writes the poison marker.
    async fn notify_poisoned(&self) {
        let logs: Vec<_> = {
            let mut queue = self.shared.queue.lock();
            if std::mem::replace(&mut queue.poison_notified, true) {
                return;
            }
            queue.logs.values().filter_map(|slot| slot.log.upgrade()).collect()
        };
        let reason = self.shared.health.poison_reason().unwrap_or_default();
        for log in logs {
            log.poisoned(reason);
        }
        self.shared.health.write_poison_marker().await;
    }
}
