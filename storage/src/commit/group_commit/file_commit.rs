//! File commits: a log with enough staged data gets its own write and sync, which run concurrently with the commit
//! rounds.
//!
//! Small commits run a group at a time. A group shares the file system's syncs, and a log that waits for its turn
//! collects further appends. So the fewer operations a disk has, the larger its writes become.

use std::collections::VecDeque;
use std::sync::{
    Arc,
    atomic::{AtomicU64, AtomicUsize, Ordering},
};

use futures_util::{
    StreamExt,
    future::{Either, join_all, select},
    pin_mut,
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::blocks::Writer;
use super::pass::LOG_GROUP;
use super::round::DirtyLog;
use super::{GroupCommit, Shared, Slot};
use crate::commit::journal::BypassRoom;

/// A log joins no round during its file commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileCommit {
    None,
    Running,
    /// A round has skipped the log, so it is still marked dirty.
    Skipped,
}

impl FileCommit {
    /// Returns whether a round must skip the log.
    pub(super) fn skip(&mut self) -> bool {
        if *self == Self::Running {
            *self = Self::Skipped;
        }
        *self == Self::Skipped
    }
}

/// The logs whose file commit is queued or running. Each log appears at most once, which bounds the queue.
#[derive(Default)]
pub(super) struct FileCommits {
    queued: Mutex<Vec<DirtyLog>>,
    queued_small: Mutex<VecDeque<DirtyLog>>,
    wake: Notify,
    /// The number of queued and running file commits.
    logs: AtomicUsize,
    /// The small ones among them, and the journaled bytes that those also write.
    small_logs: AtomicUsize,
    small_journaled_bytes: AtomicU64,
}

/// Guards a log's file commit. When the commit completes or is cancelled, the log takes part in rounds again. It joins
/// the next round only if it was marked dirty meanwhile: retrying a failed write immediately would fail again.
struct FileCommitGuard<'a> {
    shared: &'a Shared,
    slot: Arc<Slot>,
}

impl Drop for FileCommitGuard<'_> {
    fn drop(&mut self) {
        if std::mem::replace(&mut *self.slot.file_commit.lock(), FileCommit::None) == FileCommit::Skipped {
            self.slot.queued.store(false, Ordering::Release);
            self.shared.mark(&self.slot);
        }
        // The commit loop may be waiting for this to shut down.
        if self.shared.file_commits.logs.fetch_sub(1, Ordering::AcqRel) == 1 && self.shared.queue.lock().closed {
            self.shared.health.wake();
        }
    }
}

impl FileCommits {
    /// Returns the room that the queued and running small commits leave.
    pub(super) fn left_of(&self, room: BypassRoom) -> BypassRoom {
        BypassRoom {
            logs: room.logs.saturating_sub(self.small_logs.load(Ordering::Relaxed)),
            journaled_bytes: room.journaled_bytes.saturating_sub(self.small_journaled_bytes.load(Ordering::Relaxed)),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.logs.load(Ordering::Acquire) == 0
    }
}

impl Shared {
    /// Queues file commits for these logs. A log joins no round until its file commit ends.
    pub(super) fn queue_file_commits(&self, large: Vec<DirtyLog>, small: Vec<DirtyLog>) {
        if large.is_empty() && small.is_empty() {
            return;
        }
        for member in large.iter().chain(&small) {
            *member.slot.file_commit.lock() = FileCommit::Running;
            // The commit writes the log's journaled data too.
            member.slot.write_due.store(false, Ordering::Release);
        }
        let commits = &self.file_commits;
        commits.logs.fetch_add(large.len() + small.len(), Ordering::AcqRel);
        commits.small_logs.fetch_add(small.len(), Ordering::Relaxed);
        let journaled_bytes = small.iter().filter_map(|member| member.journaled_bytes).sum();
        commits.small_journaled_bytes.fetch_add(journaled_bytes, Ordering::Relaxed);
        commits.queued.lock().extend(large);
        commits.queued_small.lock().extend(small);
        commits.wake.notify_one();
    }
}

impl GroupCommit {
    /// Runs file commits as they are queued. Never returns.
    pub(super) async fn file_commit_loop(&self) {
        let commits = &self.shared.file_commits;
        let guard = |log: &DirtyLog| FileCommitGuard { shared: &self.shared, slot: Arc::clone(&log.slot) };
        let mut large = FuturesUnordered::new();
        let mut small = FuturesUnordered::new();
        loop {
            for log in std::mem::take(&mut *commits.queued.lock()) {
                large.push(self.run_file_commit(guard(&log), log));
            }
            // After a failed attempt, taking turns would only keep the rest waiting.
            while (small.len() < LOG_GROUP || !self.is_short_of_bandwidth())
                && let Some(log) = commits.queued_small.lock().pop_front()
            {
                small.push(self.run_small_commit(guard(&log), log));
            }
            let woken = commits.wake.notified();
            pin_mut!(woken);
            select(woken, select(next_completion(&mut large), next_completion(&mut small))).await;
        }
    }

    async fn run_small_commit(&self, guard: FileCommitGuard<'_>, log: DirtyLog) {
        let journaled_bytes = log.journaled_bytes.unwrap_or(0);
        self.run_file_commit(guard, log).await;
        let commits = &self.shared.file_commits;
        commits.small_logs.fetch_sub(1, Ordering::Relaxed);
        commits.small_journaled_bytes.fetch_sub(journaled_bytes, Ordering::Relaxed);
        self.shared.shortage.lock().traffic.small_commits += 1;
    }

    async fn run_file_commit(&self, _guard: FileCommitGuard<'_>, log: DirtyLog) {
        let _work = self.shared.health.stall().begin_work();
        let started = self.shared.health.scheduler().now();
        let committed = self.commit_files(vec![log]).await;
        self.record_flush(started, committed);
        self.shared.rounds.fetch_add(committed as u64, Ordering::Relaxed);
    }

    /// Makes logs durable without the journal: writes their staged data to their files, then syncs unless the write was
    /// already durable. Returns the number of logs committed.
    pub(super) async fn commit_files(&self, logs: Vec<DirtyLog>) -> usize {
        let written =
            join_all(logs.iter().map(|member| self.shared.write_out(&member.slot, Writer::COMMIT, &|_| ()))).await;
        if self.shared.health.is_poisoned() {
            return 0;
        }
        let mut durable = 0;
        let mut to_sync = Vec::with_capacity(logs.len());
        for (DirtyLog { slot, log, .. }, written) in logs.into_iter().zip(written) {
            match log.begin_files() {
                Some(batch) => to_sync.push(DirtyLog { slot, log, batch, journaled_bytes: None }),
                None => durable += usize::from(written),
            }
        }
        self.shared.commits.fetch_add(durable as u64, Ordering::Relaxed);
        durable + self.sync_files(to_sync).await
    }
}

/// Waits for one of the commits, or for ever if there is none.
fn next_completion<F: Future>(commits: &mut FuturesUnordered<F>) -> impl Future + Unpin {
    if commits.is_empty() { Either::Left(std::future::pending()) } else { Either::Right(commits.next()) }
}
