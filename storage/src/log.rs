//! The log of one partition: segments in Kafka's format, their in-memory state, and all operations on them.
//!
//! A [`Log`] is shared (`Arc<Log>`) and guards its state with one briefly held lock. Its holder does not wait for the
//! disk; `io/waits.rs` lists the exceptions.
//!
//! | Calls | Where they may run |
//! |---|---|
//! | [`Log::append`], [`Log::read`], simple getters | anywhere; they do not wait for the disk |
//! | `async` methods | anywhere |
//! | [`Log::open`], [`Log::truncate_to`], [`Log::retain`], [`Log::purge`], [`Log::cleanable`], [`Log::compact`], [`Log::abandon`], [`Log::checkpoint`], [`Log::close`] | on a thread that may block |

mod activity;
mod anchors;
pub(crate) mod cleanup;
mod damage;
mod derived;
mod epochs;
mod files;
mod read;
pub(crate) mod recovery;
pub(crate) mod resources;
mod state;
mod write;

use std::{
    collections::BTreeSet,
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use goatq_protocol::Uuid;
use parking_lot::{Condvar, Mutex};

use tokio::sync::Notify;

use crate::producer::retained::RetainedBatches;
pub use crate::types::{
    AbortedTxn, AppendOptions, Appended, Checkpoints, Cleanable, CompactOptions, Compacted, OpenOptions, Origin,
    ProducerInfo, Retained, TimestampOffset,
};
pub use cleanup::thin::Thinning;
pub(crate) use damage::aside::awaits_operator;
pub use damage::{DamageCounts, reports::LossKind, reports::LossReport, verify::Verified};
pub use read::range::FileRange;
pub use read::slice::LogSlice;
pub use read::{
    batches::{BatchSpan, Batches},
    slice::LocatedBatches,
    view::{LogView, ViewError},
};
pub use recovery::loss::Loss;
pub(crate) use recovery::open::{OpenHints, Unsynced};
pub use recovery::repair::{CompactionPause, SegmentRepair};

pub use crate::cache::ReadCounts;
use crate::commit::group_commit::{DirtyMark, DurableListener, GroupCommit};
use crate::config::LogConfig;
use crate::error::{LogError, OpenError, ReadError};
use crate::health::DirHealth;
use crate::io::waits::BriefMutex;
use crate::producer::account::LoadPermit;
use crate::segment::reader::Range;
use read::disk::Hints;
pub use resources::LogResources;
use state::State;

/// The log of one partition.
pub struct Log {
    name: Arc<str>,
    dir: PathBuf,
    /// Hash of the name, used to stagger work across logs.
    hash: u64,
    topic_id: Option<Uuid>,
    resources: Arc<LogResources>,
    checkpoints: Arc<dyn Checkpoints>,
    mark: DirtyMark,
    activity: activity::Activity,
    listener: Mutex<Arc<dyn DurableListener>>,
    /// Held during listener calls to keep them in order.
    notify_lock: Mutex<()>,
    /// Held while segments are removed, replaced or truncated. Lock it before [`Self::state`].
    structure: Mutex<()>,
    /// Held for a whole compaction run. Lock it before [`Self::structure`].
    compaction: Mutex<()>,
    /// Set while a segment is being repaired, which prevents compaction from starting.
    repairing: recovery::repair::RepairFlag,
    /// The number of guards that currently pause compaction.
    compaction_pauses: AtomicUsize,
    /// See [`Self::restart_count`].
    restarts: AtomicUsize,
    /// Whether a segment may be suspect or damaged. Changes only under [`Self::state`].
    is_damaged: AtomicBool,
    /// Data loss that recovery detected, until it has been reported.
    loss: Mutex<Option<Loss>>,
    state: BriefMutex<State>,
    /// Signalled when a group commit write ends, for threads that wait with the state lock.
    write_done: Condvar,
    /// The same signal, for async tasks. They also get it when a truncation ends.
    write_done_async: Notify,
    start: AtomicI64,
    /// The log start offset in the directory's last checkpoint.
    saved_start: AtomicI64,
    end: AtomicI64,
    durable: AtomicI64,
    reports: Mutex<BTreeSet<LossReport>>,
    skips: Mutex<damage::skips::Skips>,
    hints: Hints,
    derived: Mutex<derived::Derived>,
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("name", &self.name)
            .field("start", &self.log_start_offset())
            .field("end", &self.log_end_offset())
            .field("durable", &self.durable_end())
            .finish_non_exhaustive()
    }
}

impl Log {
    /// Opens the log in a directory, creating it if necessary, and runs crash recovery. Blocks.
    ///
    /// On return the whole log is durable: [`Self::durable_end`] equals the log end offset.
    pub fn open(
        resources: &Arc<LogResources>,
        commit: &GroupCommit,
        checkpoints: Arc<dyn Checkpoints>,
        listener: Arc<dyn DurableListener>,
        options: OpenOptions,
        now_ms: i64,
    ) -> Result<Arc<Log>, OpenError> {
        let hints = OpenHints::default();
        let (log, unsynced) = Log::open_unsynced(resources, commit, checkpoints, listener, options, &hints, now_ms)?;
        unsynced.iter().try_for_each(|file| file.sync_now())?;
        Ok(log)
    }

    /// Like [`Self::open`], but leaves the syncs to the caller, which must sync the returned files before exposing the
    /// log. A failed sync fails the directory.
    pub(crate) fn open_unsynced(
        resources: &Arc<LogResources>,
        commit: &GroupCommit,
        checkpoints: Arc<dyn Checkpoints>,
        listener: Arc<dyn DurableListener>,
        options: OpenOptions,
        hints: &OpenHints,
        now_ms: i64,
    ) -> Result<(Arc<Log>, Unsynced), OpenError> {
        let dir = options.dir.clone();
        let topic_id = options.topic_id;
        let name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default().to_owned();
        let checkpointed = options.recovery_point;
        let mut permit = LoadPermit::new(&resources.large_load);
        let recovery::open::Loaded { state, unsynced, loss, reports, skips } =
            recovery::open::load(resources, &*checkpoints, &name, options, hints, now_ms, &mut permit)?;
        if checkpointed.is_some_and(|point| point > state.end) {
            // The old recovery point must not cover records that will be appended below it.
            checkpoints.lower_recovery_point(&name, state.end)?;
        }
        let log = Arc::new_cyclic(|me: &std::sync::Weak<Log>| Log {
            hash: u64::from(crc32c::crc32c(name.as_bytes())),
            name: name.into(),
            dir,
            topic_id,
            resources: resources.clone(),
            checkpoints,
            mark: commit.register(me.clone()),
            activity: activity::Activity::new(me.clone()),
            listener: Mutex::new(listener),
            notify_lock: Mutex::new(()),
            structure: Mutex::new(()),
            compaction: Mutex::new(()),
            repairing: recovery::repair::RepairFlag::default(),
            compaction_pauses: AtomicUsize::new(0),
            restarts: AtomicUsize::new(0),
            is_damaged: AtomicBool::new(state.has_damage()),
            loss: Mutex::new(loss),
            reports: Mutex::new(reports),
            skips: Mutex::new(skips),
            start: AtomicI64::new(state.start),
            saved_start: AtomicI64::new(state.start),
            end: AtomicI64::new(state.end),
            durable: AtomicI64::new(state.durable),
            state: BriefMutex::new(state),
            write_done: Condvar::new(),
            write_done_async: Notify::new(),
            hints: Hints::default(),
            derived: Mutex::default(),
        });
        log.state.lock().history = log.mark.begin_history();
        log.wake();
        resources.register_producers(Arc::downgrade(&log));
        resources.enforce_producer_limit();
        Ok((log, unsynced))
    }

    /// Returns the directory name, `<topic>-<partition>`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the path of the log's directory.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Returns the topic ID, if the log was opened with one.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// Returns the current configuration.
    pub fn config(&self) -> Arc<LogConfig> {
        self.state.lock().config.clone()
    }

    /// Replaces the configuration. It applies from the next operation on.
    pub fn reconfigure(&self, config: LogConfig) {
        self.state.lock().config = Arc::new(config);
    }

    /// Replaces the durability listener passed to [`Self::open`]. Must not be called from a listener.
    pub fn set_listener(&self, listener: Arc<dyn DurableListener>) {
        *self.listener.lock() = listener;
    }

    /// Returns the first readable offset.
    pub fn log_start_offset(&self) -> i64 {
        self.start.load(Ordering::Acquire)
    }

    /// Returns a log start offset that survives a crash, unless the disk had no room to record it. It reaches
    /// [`Self::log_start_offset`] with the directory's next maintenance, once the records below it are durable.
    pub fn saved_start_offset(&self) -> i64 {
        self.saved_start.load(Ordering::Acquire).min(self.log_start_offset())
    }

    /// Returns how much of the log start offset may be saved. A log that reopens without the records below that offset
    /// would never see them again, and so forget their producers and open transactions.
    pub(crate) fn durable_start_offset(&self) -> i64 {
        let state = self.state.lock();
        state.start.min(state.durable.max(state.durable_snapshot))
    }

    pub(crate) fn on_start_saved(&self, offset: i64) {
        self.saved_start.store(offset, Ordering::Release);
    }

    /// Returns the offset of the next record to be appended.
    pub fn log_end_offset(&self) -> i64 {
        self.end.load(Ordering::Acquire)
    }

    /// Returns the offset below which records may be acknowledged.
    pub fn durable_end(&self) -> i64 {
        self.durable.load(Ordering::Acquire)
    }

    /// Returns the last stable offset: the high watermark or the first offset of the earliest open transaction,
    /// whichever is lower. If the start of that transaction was deleted, the log start offset is used instead.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        let mut state = self.state.lock();
        if state.producers.all_stable() {
            return high_watermark;
        }
        let start = state.start;
        state
            .producers
            .first_unstable_offset(high_watermark)
            .map_or(high_watermark, |first| first.max(start).min(high_watermark))
    }

    /// Finds whole batches below `upper_bound`, starting with the one that contains `offset`. They total at most
    /// `max_bytes`, except that `min_one_batch` admits a larger first batch. Does not wait for the disk:
    /// [`LogSlice::load`] fetches data that is not in memory. The slice is empty at the log end, and never extends past
    /// the end of a segment.
    pub fn read(
        self: &Arc<Self>,
        offset: i64,
        max_bytes: usize,
        upper_bound: i64,
        min_one_batch: bool,
    ) -> Result<LogSlice, ReadError> {
        self.plan_read(Range { offset, upper_bound, max_bytes, min_one_batch }, |state| state.start)
    }

    /// Like [`Self::read`] with `min_one_batch`, but also reads below the log start offset, until [`Self::retain`] has
    /// deleted the segment.
    pub fn read_deleted(self: &Arc<Self>, offset: i64, max_bytes: usize, upper: i64) -> Result<LogSlice, ReadError> {
        self.plan_read(Range { offset, upper_bound: upper, max_bytes, min_one_batch: true }, |state| {
            state.segments().next().map_or(state.start, |first| first.base_offset.min(state.start))
        })
    }

    /// Returns the leader epoch of the last record.
    pub fn latest_epoch(&self) -> Option<i32> {
        self.state.lock().epochs.latest()
    }

    /// Returns the latest epoch at or below `epoch` and its end offset, as in an OffsetForLeaderEpoch response
    /// (KIP-320). Returns `None` if `epoch` is above all known epochs.
    pub fn end_offset_for_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        let state = self.state.lock();
        state.readable_epochs().end_offset(epoch, state.end)
    }

    /// Returns the leader epochs from the log start offset on, with their start offsets.
    pub fn epochs(&self) -> Vec<(i32, i64)> {
        self.state.lock().readable_epochs().entries().to_vec()
    }

    /// Returns the first offset not yet compacted, for the directory's `cleaner-offset-checkpoint`.
    pub fn first_dirty_offset(&self) -> i64 {
        self.state.lock().first_dirty
    }

    /// Returns the state of all known producers, ordered by ID.
    pub fn producers(&self) -> Vec<ProducerInfo> {
        self.state.lock().producers.describe()
    }

    /// Returns the state of the producers with an open transaction.
    pub fn open_transactions(&self) -> Vec<ProducerInfo> {
        self.state.lock().producers.describe_open()
    }

    /// Returns what the log shares with the others of its directory.
    pub fn resources(&self) -> &LogResources {
        &self.resources
    }

    /// Returns the state of a producer, if it is known.
    pub fn producer(&self, id: i64) -> Option<ProducerInfo> {
        self.state.lock().producers.describe_one(id)
    }

    /// Returns the base offset of a producer's last batch in its current epoch.
    pub fn last_batch_offset(&self, producer_id: i64) -> Option<i64> {
        self.state.lock().producers.last_batch_offset(producer_id)
    }

    /// Returns a copy of the batches by which the log recognizes a producer's retries.
    pub fn retained_batches(&self, producer_id: i64) -> Option<RetainedBatches> {
        self.state.lock().producers.retained_batches(producer_id)
    }

    /// Expires producers that have been idle for `producer.id.expiration.ms`, and returns their number. Blocks.
    pub fn expire_producers(&self, now_ms: i64) -> usize {
        let state = self.state.lock();
        if state.producers.len() == 0 {
            return 0;
        }
        let active = state.writer.segment.clone();
        drop(state);
        // After a restart this asks the file, so the lock must be free. An unknown time only delays expiry.
        let modified_ms = active.modified_ms().ok().flatten().unwrap_or(now_ms);
        let mut state = self.state.lock();
        let last_append_ms = modified_ms.max(state.writer.segment.touched_ms());
        let expiration_ms = state.config.producer_id_expiration_ms;
        state.producers.expire(now_ms, last_append_ms, expiration_ms)
    }

    /// Returns the total size of all segments in bytes, once the staged data is written.
    pub fn size(&self) -> u64 {
        let state = self.state.lock();
        state.size() + state.staging.bytes()
    }

    /// Returns the number of appended bytes that are not in a segment file yet. Those below [`Self::durable_end`] are
    /// in the journal.
    pub fn staged_bytes(&self) -> u64 {
        self.state.lock().staging.bytes()
    }

    /// Returns whether group commit is writing staged data. Truncation, checkpointing and closing wait for that write,
    /// so the task that polls group commit must not call them.
    pub fn has_write_in_flight(&self) -> bool {
        self.state.lock().staging.in_flight()
    }

    /// Returns the number of segments.
    pub fn segment_count(&self) -> usize {
        self.state.lock().sealed.len() + 1
    }

    /// Returns the end of the records that survive a power failure, whatever durability they were written with.
    pub fn synced_end(&self) -> i64 {
        self.state.lock().synced
    }

    /// Returns the offset below which everything is checkpointed.
    pub fn recovery_point(&self) -> i64 {
        self.state.lock().recovery_point
    }

    /// Stops appends and releases files and caches, before the directory is renamed and removed. Waits for a running
    /// compaction to abort and for a checkpoint, truncation or retention run to finish, so that their files do not
    /// disappear under them. Later ones are rejected, and reads fail. Blocks.
    pub fn abandon(&self) {
        self.state.lock().closed = true;
        let _compaction = self.compaction.lock();
        let _structure = self.structure.lock();
        let mut state = self.state.lock();
        // A failed close may have reopened the log meanwhile.
        state.closed = true;
        state.abandoned = true;
        state.tail.clear();
        state.producers.set_account(None);
        state.unsynced.clear();
        state.staging.clear();
        state.segments().for_each(|segment| segment.retire());
        state.pending_deletions.iter().for_each(|deleted| deleted.segment.retire());
        self.mark.release_files();
        self.write_done_async.notify_waiters();
    }

    /// Returns whether another thread holds the log's lock for all of `timeout`, as it does when a write hangs.
    pub fn is_locked_for(&self, timeout: Duration) -> bool {
        self.state.try_lock_for(timeout).is_none()
    }

    /// Returns the health state of the log's directory.
    pub fn health(&self) -> &Arc<DirHealth> {
        self.mark.health()
    }

    /// Takes the directory offline after a failed write, sync or rename. Nothing in it may be acknowledged any more.
    fn poison(&self, operation: &str, error: io::Error) -> io::Error {
        tracing::error!(log = %self.name, %error, "{operation} failed; taking the log directory offline");
        self.health().poison(&format!("{}: {operation}: {error}", self.name));
        error
    }

    /// Returns an error if the log is closed or its directory is poisoned.
    fn check_writable(&self, state: &State) -> Result<(), LogError> {
        if self.health().is_poisoned() {
            Err(LogError::Poisoned)
        } else if state.closed {
            Err(LogError::Closed)
        } else {
            Ok(())
        }
    }

    /// Publishes the offsets for lock-free readers and for maintenance.
    fn publish(&self, state: &State) {
        self.start.store(state.start, Ordering::Release);
        self.end.store(state.end, Ordering::Release);
        self.durable.store(state.durable, Ordering::Release);
        self.on_change(state);
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if !self.state.lock().staging.is_idle() {
            self.mark.keep_journal();
        }
    }
}
