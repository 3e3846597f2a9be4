//! Group commit: one loop per log directory makes the appends of all its logs durable, many at a time.
//!
//! After an append, a log marks itself dirty ([`DirtyMark::mark`]). Each *commit round* takes all dirty logs and
//! collects their work ([`Syncable::begin_sync`]): files to sync, and *staged* data, which so far is only in memory.
//! The staged data of all logs goes into one frame of the [`Journal`], a single write. When a log's work has succeeded,
//! the loop notifies it ([`Syncable::complete_sync`]). Appends that arrive meanwhile form the next round. Data that the
//! journal does not accept is written to the segment files concurrently with the rounds, separately for each log
//! (`file_commit`), so that it delays neither other logs nor the next round. `shortage` decides when small commits
//! take that route too.
//!
//! *Write-back* moves journaled data to the segments, and may run on another thread. It writes single logs that have
//! enough data (`deferred`), and all of them when memory or journal slots must be freed (`pass`). `flow` keeps commits
//! from outrunning it.
//!
//! The first failed sync, or a failed write that a log reports through [`DirHealth::poison`], poisons the directory. A
//! failed fdatasync loses data while the next one reports success, so nothing in the directory is ever reported durable
//! again. Every log is notified ([`Syncable::poisoned`]) so that its waiters get an error, and a marker file is left
//! for the next startup.
//!
//! A log is in the dirty queue at most once, which bounds the queue. This module needs no particular executor: the
//! caller of [`GroupCommit::run`] polls it.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt, io,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
};

use futures_util::{
    future::{join, join4, select},
    pin_mut,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use super::journal::{Journal, JournalStats, StagedWrite};
use crate::health::DirHealth;
use crate::io::{DirectMode, DiskFile};
use crate::timed_mutex::{HoldTime, TimedMutex};

mod blocks;
mod deferred;
mod file_commit;
mod flow;
mod pass;
mod round;
mod routing;
mod shortage;
#[cfg(test)]
mod tests;
mod write_lock;

pub use blocks::BlockWrite;
use blocks::Buffers;
use file_commit::{FileCommit, FileCommits};
use flow::Flow;
use shortage::{RecentBytes, Shortage};
use write_lock::WriteLock;

/// How long the directories' queues of dirty logs have been locked.
pub static QUEUE_HOLD_TIME: HoldTime = HoldTime::zero();

/// The work that makes a log durable up to `end`.
#[derive(Clone, Debug)]
pub struct SyncBatch {
    /// Files (and directories, see [`crate::io::Disk::open_dir`]) with unsynced changes.
    pub files: Vec<Arc<dyn DiskFile>>,
    /// Whether `files` holds all of the log's unsynced files. If not, no append waits for the others: their data may be
    /// acknowledged although it is not synced.
    pub whole: bool,
    /// The first offset not covered. It becomes the durable end when the work completes.
    pub end: i64,
    /// The log's change counter when this batch was taken. A log that has since been truncated uses it to recognise the
    /// batch as stale.
    pub generation: u64,
    /// Staged data to write to the journal. It is not in any file yet.
    pub staged: Vec<StagedWrite>,
}

/// Selects the part of a log's staged data to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteScope {
    /// All staged data.
    All,
    /// Only data that is already in the journal.
    Journaled,
}

/// The interface of a log to group commit. One sync and one write may be in progress at a time.
pub trait Syncable: Send + Sync {
    /// Returns the work needed to make the log durable, or `None` if it is already as durable as required. Everything
    /// below the batch's `end` is written or staged before this returns.
    fn begin_sync(&self) -> Option<SyncBatch>;

    /// Like `begin_sync`, but covers only data that is already written or journaled. Used when the journal does not
    /// accept the staged data.
    fn begin_files(&self) -> Option<SyncBatch> {
        self.begin_sync()
    }

    /// Starts writing staged data to the segments, and returns the whole blocks that the caller must write. Returns
    /// `None` if there is nothing to write. On error, the data stays staged.
    fn begin_write(&self, scope: WriteScope) -> io::Result<Option<Vec<BlockWrite>>> {
        let _all = scope;
        Ok(None)
    }

    /// Completes the write with the result of the block writes. After an error, in `result` or in this call, any part
    /// may have been written and all the data stays staged. The error is `Interrupted` if the write was cancelled.
    fn complete_write(&self, result: io::Result<DirectMode>) -> io::Result<()> {
        result.map(|_| ())
    }

    /// Returns the number of bytes that are in the journal but not yet in the segments.
    fn journaled_bytes(&self) -> u64 {
        0
    }

    /// Runs periodic maintenance, about once a second. Returns whether some data has stayed staged for too long.
    fn upkeep(&self) -> bool {
        false
    }

    /// Reports that all files of the batch are synced and its staged data is in the journal.
    fn complete_sync(&self, batch: &SyncBatch);

    /// Reports that the directory is poisoned, so the durable end will never advance again. Called once for every log,
    /// dirty or not.
    fn poisoned(&self, reason: &str);
}

/// Receives a log's durability notifications. The broker's partition implements it.
pub trait DurableListener: Send + Sync + fmt::Debug {
    /// Reports that everything below `durable_end` is durable. Calls for one log arrive in order, and the value never
    /// decreases except after a truncation, which the truncating caller knows about.
    fn on_durable(&self, durable_end: i64);

    /// Reports that the log directory has failed. Nothing more will become durable, so waiters must be failed.
    fn on_poisoned(&self, reason: &str);

    /// Reports that a reader has met damage in the segment with this base offset. Must not block.
    fn on_damage(&self, _segment: i64) {}
}

/// Controls the batching delay between commit rounds. Each round costs one disk write and one flush, however much it
/// commits.
pub trait Pacing: Send {
    /// Waits until the next round may start. Called when there is work to commit; appends that arrive during the wait
    /// join the round.
    fn rest(&mut self) -> impl Future<Output = ()> + Send;
}

/// Runs commit rounds back to back.
impl Pacing for () {
    async fn rest(&mut self) {}
}

/// A no-op listener, for logs without waiters.
#[derive(Debug, Default)]
pub struct NoListener;

impl DurableListener for NoListener {
    fn on_durable(&self, _durable_end: i64) {}
    fn on_poisoned(&self, _reason: &str) {}
}

/// Lower bound of the limit on bytes that logs may buffer while their disk is busy.
const MIN_STAGING_BYTES: u64 = 64 << 20;

/// A log's registration with its directory's group commit. Dropping it unregisters the log.
pub struct DirtyMark {
    slot: Arc<Slot>,
    shared: Arc<Shared>,
}

impl DirtyMark {
    /// Requests a sync of all changes made before this call. Cheap, especially if a request is already pending.
    pub fn mark(&self) {
        self.shared.mark(&self.slot);
    }

    /// Allocates the number of a new log history (see the `journal` module). It is greater than all earlier ones in
    /// this directory.
    pub(crate) fn begin_history(&self) -> u64 {
        self.shared.begin_history()
    }

    /// Returns whether to stage an append of this size that needs a sync, for a log with nothing staged yet.
    pub(crate) fn should_stage(&self, bytes: u64) -> bool {
        // Through the page cache, a large append would reach the disk past the I/O scheduler.
        bytes >= self.min_direct_bytes() || self.journal().is_some_and(|journal| journal.should_stage(bytes))
    }

    /// Records a staged append of `bytes`, which takes `memory` with its bookkeeping.
    pub(crate) fn record_arrival(&self, bytes: u64, memory: u64) {
        self.slot.recent_bytes.lock().add(bytes as usize);
        self.shared.arrived.fetch_add(bytes, Ordering::Relaxed);
        self.shared.arrived_memory.fetch_add(memory, Ordering::Relaxed);
    }

    /// Returns the directory's staged bytes at which writers wait.
    pub(crate) fn staging_limit(&self) -> u64 {
        let journal_bytes = self.journal().map_or(0, |journal| journal.max_staged_bytes());
        journal_bytes.max(MIN_STAGING_BYTES).min(self.shared.staging_memory.load(Ordering::Relaxed)).max(1)
    }

    /// Returns what each log may stage above the limit. All shares add up to a quarter of it.
    pub(crate) fn staging_share(&self) -> u64 {
        self.staging_limit() / 4 / self.shared.queue.lock().logs.len().max(1) as u64
    }

    /// Returns the minimum write size for which direct I/O pays off.
    pub(crate) fn min_direct_bytes(&self) -> u64 {
        self.shared.journal.as_ref().map_or(u64::MAX, |journal| journal.limits().direct_bytes)
    }

    /// Returns whether the log's commit is a small one that skips the journal to save bandwidth.
    pub(crate) fn is_bypassing(&self) -> bool {
        self.slot.is_bypassing.load(Ordering::Relaxed)
    }

    /// Preserves the journal for the next startup, because this log is being dropped with data that only the journal
    /// holds.
    pub(crate) fn keep_journal(&self) {
        self.shared.orphaned.store(true, Ordering::Release);
    }

    /// Releases the journal's handles on the files of a deleted log, which no longer need to be synced.
    pub(crate) fn release_files(&self) {
        if let Some(journal) = self.journal() {
            journal.release_files(self.slot.id);
        }
    }

    /// Returns the directory's journal, if it has one.
    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.shared.journal.as_ref()
    }

    /// Returns the directory's health state, used to report failed writes and to check free space.
    pub(crate) fn health(&self) -> &Arc<DirHealth> {
        &self.shared.health
    }
}

impl Drop for DirtyMark {
    fn drop(&mut self) {
        self.shared.queue.lock().logs.remove(&self.slot.id);
    }
}

impl fmt::Debug for DirtyMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirtyMark").field("id", &self.slot.id).field("queued", &self.slot.queued).finish()
    }
}

struct Slot {
    id: u64,
    log: Weak<dyn Syncable>,
    queued: AtomicBool,
    /// The log is in [`Queue::write_due`].
    write_queued: AtomicBool,
    /// No pass has written the log since it was last scheduled.
    write_due: AtomicBool,
    /// The log is in [`Queue::write_urgent`].
    write_urgent: AtomicBool,
    journaled_since_pass: AtomicU64,
    /// The log's last commit was small, and skipped the journal.
    is_bypassing: AtomicBool,
    recent_bytes: Mutex<RecentBytes>,
    file_commit: Mutex<FileCommit>,
    /// Held while the log's staged data is being written.
    writing: WriteLock,
}

#[derive(Default)]
struct Queue {
    dirty: Vec<Arc<Slot>>,
    logs: BTreeMap<u64, Arc<Slot>>,
    /// Logs that are due for a deferred write.
    write_due: VecDeque<Arc<Slot>>,
    /// Logs whose deferred write goes first.
    write_urgent: VecDeque<Arc<Slot>>,
    next_id: u64,
    closed: bool,
    /// The logs have been notified that the directory is poisoned.
    poison_notified: bool,
}

struct Shared {
    queue: TimedMutex<Queue>,
    health: Arc<DirHealth>,
    journal: Option<Arc<Journal>>,
    flow: Mutex<Flow>,
    shortage: Mutex<Shortage>,
    /// The logs whose segments are being written with direct I/O.
    segment_writes: AtomicUsize,
    route_changes: AtomicU64,
    /// Wakes the pass loop.
    pass_due: Notify,
    /// Held during a pass.
    passing: tokio::sync::Mutex<()>,
    /// Has no permits, and is closed when the commits have ended.
    running: Arc<Semaphore>,
    /// Wakes the deferred-write loop.
    write_scheduled: Notify,
    file_commits: FileCommits,
    /// See [`GroupCommit::limit_staging`].
    staging_memory: AtomicU64,
    arrived: AtomicU64,
    arrived_memory: AtomicU64,
    /// A log was dropped with data that only the journal holds.
    orphaned: AtomicBool,
    next_history: AtomicU64,
    rounds: AtomicU64,
    syncs: AtomicU64,
    flush_observer: OnceLock<round::FlushObserver>,
    commits: AtomicU64,
    journaled: AtomicU64,
    blocks_written: AtomicU64,
    buffers: Buffers,
}

impl Shared {
    fn mark(&self, slot: &Arc<Slot>) {
        if !slot.queued.swap(true, Ordering::AcqRel) {
            self.queue.lock().dirty.push(slot.clone());
            self.health.wake();
        }
    }

    fn begin_history(&self) -> u64 {
        self.next_history.fetch_add(1, Ordering::Relaxed)
    }
}

/// Cumulative group commit counters; see [`GroupCommit::stats`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// Commit rounds that made data durable.
    pub turns: u64,
    /// Files and directories synced.
    pub syncs: u64,
    /// Times that a log's durable end advanced. `commits / turns` is the average number of logs per round.
    pub commits: u64,
    /// Commits that went through the journal.
    pub journaled: u64,
    /// Times that blocks of a log were written with direct I/O.
    pub blocks_written: u64,
    /// The journal's counters.
    pub journal: JournalStats,
}

/// The group commit of one log directory. Clones share it.
#[derive(Clone)]
pub struct GroupCommit {
    shared: Arc<Shared>,
}

impl fmt::Debug for GroupCommit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queue = self.shared.queue.lock();
        f.debug_struct("GroupCommit").field("logs", &queue.logs.len()).field("dirty", &queue.dirty.len()).finish()
    }
}

impl GroupCommit {
    /// Sets the memory for staged data. Writers must keep to it with `Log::wait_for_room`.
    pub fn limit_staging(&self, bytes: u64) {
        self.shared.staging_memory.store(bytes, Ordering::Relaxed);
        self.shared.health.scheduler().set_max_bytes(bytes / 8);
    }

    /// Creates the group commit of a directory without a journal.
    pub fn new(health: Arc<DirHealth>) -> GroupCommit {
        GroupCommit::with(health, None)
    }

    /// Creates the group commit of a directory with a journal.
    pub fn with_journal(health: Arc<DirHealth>, journal: Arc<Journal>) -> GroupCommit {
        GroupCommit::with(health, Some(journal))
    }

    fn with(health: Arc<DirHealth>, journal: Option<Arc<Journal>>) -> GroupCommit {
        GroupCommit {
            shared: Arc::new(Shared {
                queue: TimedMutex::new(Queue::default(), &QUEUE_HOLD_TIME),
                health,
                journal,
                flow: Mutex::default(),
                shortage: Mutex::default(),
                segment_writes: AtomicUsize::new(0),
                route_changes: AtomicU64::new(0),
                pass_due: Notify::new(),
                passing: tokio::sync::Mutex::new(()),
                running: Arc::new(Semaphore::new(0)),
                write_scheduled: Notify::new(),
                file_commits: FileCommits::default(),
                staging_memory: AtomicU64::new(u64::MAX),
                arrived: AtomicU64::new(0),
                arrived_memory: AtomicU64::new(0),
                orphaned: AtomicBool::new(false),
                next_history: AtomicU64::new(0),
                rounds: AtomicU64::new(0),
                syncs: AtomicU64::new(0),
                flush_observer: OnceLock::new(),
                commits: AtomicU64::new(0),
                journaled: AtomicU64::new(0),
                blocks_written: AtomicU64::new(0),
                buffers: Buffers::default(),
            }),
        }
    }

    /// Registers a log. Designed for `Arc::new_cyclic`, so that the log owns its mark: `Arc::new_cyclic(|me:
    /// &Weak<Log>| Log { mark: commit.register(me.clone()), .. })`. A log registered after the directory was poisoned
    /// gets no notification and must check [`DirHealth::is_poisoned`].
    pub fn register(&self, log: Weak<dyn Syncable>) -> DirtyMark {
        let mut queue = self.shared.queue.lock();
        let id = queue.next_id;
        queue.next_id += 1;
        let [queued, write_queued, write_due, write_urgent] = [false; 4].map(AtomicBool::new);
        let slot = Arc::new(Slot {
            id,
            log,
            queued,
            write_queued,
            write_due,
            write_urgent,
            journaled_since_pass: AtomicU64::new(0),
            is_bypassing: AtomicBool::new(false),
            recent_bytes: Mutex::default(),
            file_commit: Mutex::new(FileCommit::None),
            writing: WriteLock::default(),
        });
        queue.logs.insert(id, slot.clone());
        DirtyMark { slot, shared: self.shared.clone() }
    }

    /// Returns the directory's health state.
    pub fn health(&self) -> &Arc<DirHealth> {
        &self.shared.health
    }

    /// Returns the journal, if there is one.
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.shared.journal.as_ref()
    }

    /// Invalidates the journal entries of earlier logs with these names, before new logs reuse them. Durable on return.
    /// Blocks.
    pub(crate) fn invalidate_journal<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> io::Result<()> {
        let Some(journal) = &self.shared.journal else { return Ok(()) };
        journal.invalidate(names, self.shared.begin_history())
    }

    /// Returns the bytes that have been staged since start-up.
    pub fn arrived_bytes(&self) -> u64 {
        self.shared.arrived.load(Ordering::Relaxed)
    }

    /// Returns the cumulative counters.
    pub fn stats(&self) -> CommitStats {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let shared = &self.shared;
        CommitStats {
            turns: read(&shared.rounds),
            syncs: read(&shared.syncs),
            commits: read(&shared.commits),
            journaled: read(&shared.journaled),
            blocks_written: read(&shared.blocks_written),
            journal: shared.journal.as_ref().map(|journal| journal.stats()).unwrap_or_default(),
        }
    }

    /// Runs commit rounds until [`GroupCommit::close`], then a final one. Run one such loop per directory. Dropping the
    /// future in mid-round leaves that round's logs not durable, as a crash would.
    pub async fn run(&self, pacing: impl Pacing) {
        join4(self.run_commits(pacing), self.run_slots(), self.run_file_commits(), self.run_write_back()).await;
    }

    /// Runs the rounds of [`GroupCommit::run`].
    pub async fn run_commits(&self, pacing: impl Pacing) {
        self.run_rounds(pacing).await;
        self.shared.running.close();
    }

    /// Runs its commits that bypass the journal, until the rounds end.
    pub async fn run_file_commits(&self) {
        self.until_stopped(self.file_commit_loop()).await;
    }

    /// Runs its write-back, until the rounds end.
    pub async fn run_write_back(&self) {
        self.until_stopped(join(self.deferred_write_loop(), self.pass_loop())).await;
    }

    /// Runs `work` until the commits end.
    pub(crate) fn until_stopped<F: Future>(&self, work: F) -> impl Future<Output = ()> + use<F> {
        let stopped = self.shared.running.clone().acquire_owned();
        async move {
            pin_mut!(stopped, work);
            select(stopped, work).await;
        }
    }

    /// Returns the bytes that are not in a segment yet.
    pub fn staged_bytes(&self) -> u64 {
        self.shared.health.staged().bytes()
    }

    async fn run_rounds(&self, mut pacing: impl Pacing) {
        loop {
            // First, because a file commit marks its log before it ends.
            let is_idle = self.shared.file_commits.is_idle();
            let (has_work, closed) = {
                let queue = self.shared.queue.lock();
                let must_notify = self.shared.health.is_poisoned() && !queue.poison_notified;
                (!queue.dirty.is_empty() || must_notify, queue.closed)
            };
            let awaits_slot = !closed && self.journal().is_some_and(|journal| journal.request_slot());
            let has_room = !awaits_slot && self.shared.flow.lock().may_commit();
            let may_commit = closed || self.shared.health.is_poisoned() || has_room;
            if has_work && may_commit {
                pacing.rest().await;
                self.commit_round_pipelined().await;
            } else if closed && is_idle {
                return;
            } else {
                self.shared.health.woken().await;
            }
        }
    }

    /// Makes [`GroupCommit::run`] return once no log is dirty.
    pub fn close(&self) {
        self.shared.queue.lock().closed = true;
        self.shared.health.wake();
    }
}
