//! Openraft's log store: entries in a partition log, with the vote and purge point in a separate file.
//!
//! Appends go to the page cache immediately and are completed in order by the directory's group commit, so a metadata
//! change shares its sync with the node's other appends. Votes, truncation and purging wait until all earlier appends
//! are durable, so writes are never reordered. Every call that needs the disk, or the lock that the log holds while it
//! writes, runs on the blocking pool.

mod reader;

use std::{
    collections::VecDeque,
    fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
};

use goatq_protocol::Uuid;
use goatq_storage::commit::group_commit::DurableListener;
use goatq_storage::config::{CleanupPolicy, Durability, LogConfig};
use goatq_storage::error::{AppendError, LogError};
use goatq_storage::io::{is_resource_exhausted, replace_file};
use goatq_storage::log::{AppendOptions, Checkpoints, Log, OpenOptions, Origin};
use openraft::{
    LogState, OptionalSend,
    storage::{IOFlushed, RaftLogStorage},
    type_config::alias::{EntryOf, LogIdOf, VoteOf},
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{
    Entry, LogId, MetadataRaft,
    disk::{PendingWrite, PendingWrites, blocking},
    entry,
    quorum_state::{self, QuorumState, QuorumStateFile, StateSlots},
};
use crate::service::MetadataStorage;
pub(crate) use reader::last_entry_id;

/// Directory of the metadata log within its log directory.
pub(crate) const DIRECTORY: &str = "__cluster_metadata-0";
/// Marker file next to that directory, recording that a metadata log was created.
pub(crate) const MARKER_FILE: &str = ".goatq-metadata";

/// Returns the metadata log config. Segments are small so that purged ones are deleted soon, and retention is off.
fn log_config() -> LogConfig {
    LogConfig {
        segment_bytes: 16 << 20,
        segment_ms: i64::MAX,
        segment_index_bytes: 1 << 20,
        retention_ms: -1,
        retention_bytes: -1,
        cleanup_policy: CleanupPolicy::DELETE,
        file_delete_delay_ms: 0,
        durability: Durability::Fsync,
        // A node with a full disk must stay in the quorum, so that moving its leaderships does not wait for free space.
        preallocate: true,
        ..LogConfig::default()
    }
}

/// No-op checkpoints: the recovery point is kept in the quorum state, and [`LogStore`] lowers it before truncating.
#[derive(Debug)]
struct NoCheckpoints;

impl Checkpoints for NoCheckpoints {
    fn lower_recovery_point(&self, _log: &str, _offset: i64) -> io::Result<()> {
        Ok(())
    }

    fn lower_high_watermark(&self, _log: &str, _offset: i64) -> io::Result<()> {
        Ok(())
    }
}

/// The durable end offset and the appends waiting for it.
struct FlushTracker {
    waiting: Mutex<VecDeque<(i64, IOFlushed<MetadataRaft>, PendingWrite)>>,
    durable: watch::Sender<Durable>,
}

#[derive(Clone, Debug, Default)]
struct Durable {
    end: i64,
    failure: Option<String>,
}

impl fmt::Debug for FlushTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flushing").field("waiting", &self.waiting.lock().len()).finish_non_exhaustive()
    }
}

impl DurableListener for FlushTracker {
    fn on_durable(&self, durable_end: i64) {
        loop {
            let next = {
                let mut waiting = self.waiting.lock();
                match waiting.front() {
                    Some((end, ..)) if *end <= durable_end => waiting.pop_front(),
                    _ => None,
                }
            };
            let Some((_, callback, _)) = next else { break };
            callback.io_completed(Ok(()));
        }
        self.durable.send_modify(|durable| durable.end = durable_end);
    }

    fn on_poisoned(&self, reason: &str) {
        self.durable.send_modify(|durable| durable.failure = Some(reason.to_owned()));
        let waiting = std::mem::take(&mut *self.waiting.lock());
        for (_, callback, _) in waiting {
            callback.io_completed(Err(io::Error::other(reason.to_owned())));
        }
    }
}

/// State shared by the store and its readers.
#[derive(Debug)]
struct Shared {
    log: Arc<Log>,
    flushing: Arc<FlushTracker>,
    vote: Mutex<Option<VoteOf<MetadataRaft>>>,
    writes: PendingWrites,
    offload: bool,
    dir: PathBuf,
    purged: Mutex<Option<LogId>>,
    /// The highest offset at which a read has failed since the last repair.
    failed_read: Mutex<Option<i64>>,
    repair: Notify,
    has_repair_task: AtomicBool,
}

/// Openraft's write handle to the log. One per node.
#[derive(Debug)]
pub struct LogStore {
    shared: Arc<Shared>,
    storage: MetadataStorage,
    state: QuorumStateFile,
}

/// A read handle to the log. There can be many.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<Shared>,
}

/// Returns the directory of the metadata log.
pub fn directory(storage: &MetadataStorage) -> PathBuf {
    storage.log_dir.join(DIRECTORY)
}

fn io_error(error: impl fmt::Display) -> io::Error {
    io::Error::other(error.to_string())
}

/// Converts an append error, preserving any underlying I/O error.
fn append_error(error: AppendError) -> io::Error {
    match error {
        AppendError::OutOfSpace => io::Error::new(io::ErrorKind::StorageFull, error.to_string()),
        AppendError::Io(error) => error,
        error => io_error(error),
    }
}

/// Like [`append_error`], for log errors.
fn log_error(error: LogError) -> io::Error {
    match error {
        LogError::Io(error) => error,
        error => io_error(error),
    }
}

impl LogStore {
    /// Opens the log and quorum state, creating them if absent. Blocks.
    pub fn open(storage: &MetadataStorage, node_id: u32, directory_id: Uuid) -> io::Result<LogStore> {
        let dir = directory(storage);
        let marker = storage.log_dir.join(MARKER_FILE);
        let is_marked = storage.disk.exists(&marker)?;
        if is_marked && !storage.disk.exists(&dir.join(quorum_state::FILE_NAME))? {
            return Err(io::Error::new(io::ErrorKind::NotFound, missing_log_message(&dir, &marker)));
        }
        create(storage, &dir)?;
        let mut state = QuorumStateFile::open(&*storage.disk, &dir, node_id, directory_id)?;
        state.offload = storage.offload;
        if !is_marked {
            replace_file(&*storage.disk, &marker, b"")?;
        }
        let start = state.state().purged.map_or(0, |purged| offset(purged.index + 1));
        let flushing = Arc::new(FlushTracker { waiting: Mutex::default(), durable: watch::Sender::default() });
        let options = OpenOptions {
            dir,
            topic_id: None,
            config: log_config(),
            clean: false,
            recovery_point: Some(offset(state.state().proven)),
            log_start_offset: start,
            first_dirty_offset: 0,
        };
        let log = Log::open(&storage.resources, &storage.commit, Arc::new(NoCheckpoints), flushing.clone(), options, 0)
            .map_err(io_error)?;
        if log.log_end_offset() < start || (log.log_end_offset() == start && log.log_start_offset() != start) {
            // A purge of the whole log was interrupted.
            log.truncate_fully_and_start_at(start).map_err(io_error)?;
        }
        if log.log_end_offset() < offset(state.state().proven) {
            let end = log.log_end_offset();
            let durable_index = state.state().proven;
            return Err(io_error(format!(
                "the metadata log ends at {end}, but was durable up to {durable_index}: entries are lost"
            )));
        }
        // Everything the quorum relies on is present, so there is no loss to report.
        log.forget_loss().map_err(io_error)?;
        flushing.durable.send_modify(|durable| durable.end = log.durable_end());
        let vote = Mutex::new(state.state().vote);
        let shared = Shared {
            log,
            flushing,
            vote,
            writes: PendingWrites::default(),
            offload: storage.offload,
            dir: directory(storage),
            purged: Mutex::new(state.state().purged),
            failed_read: Mutex::default(),
            repair: Notify::new(),
            has_repair_task: AtomicBool::new(false),
        };
        Ok(LogStore { shared: Arc::new(shared), storage: storage.clone(), state })
    }

    /// Returns the underlying log, for reading its size and closing it.
    pub(crate) fn log(&self) -> &Arc<Log> {
        &self.shared.log
    }

    /// The id of the last entry that was purged.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.state.state().purged
    }

    pub(crate) fn state_slots(&self) -> StateSlots {
        self.state.slots.clone()
    }

    pub(crate) fn reader(&self) -> LogReader {
        LogReader { shared: self.shared.clone() }
    }

    async fn last_log_id(&self) -> io::Result<Option<LogId>> {
        Ok(self.reader().last_entry_id().await?.or(self.purged()))
    }

    /// Waits until everything appended is durable.
    async fn wait_durable(&self) -> io::Result<()> {
        let end = self.shared.log.log_end_offset();
        let mut durable = self.shared.flushing.durable.subscribe();
        let wait_durable =
            durable.wait_for(|durable| durable.end >= end || durable.failure.is_some()).await.map_err(io_error)?;
        match &wait_durable.failure {
            Some(reason) => Err(io::Error::other(reason.clone())),
            None => Ok(()),
        }
    }

    /// Returns the first index that is not durable. The tracker learns it only after Raft, which may commit meanwhile.
    fn durable_index(&self) -> u64 {
        u64::try_from(self.shared.log.durable_end()).unwrap_or(0)
    }

    async fn save(&mut self, state: QuorumState) -> io::Result<()> {
        let _pending = self.shared.writes.begin();
        let saved = self.state.save(state).await;
        self.fail_dir_on_error(saved)
    }

    /// Fails the log directory if `result` is an error. After a failed write the directory cannot be trusted, and with
    /// a full disk the node cannot keep its Raft guarantees.
    fn fail_dir_on_error<T>(&self, result: io::Result<T>) -> io::Result<T> {
        if let Err(error) = &result {
            self.storage.commit.health().fail(&format!("metadata log: {error}"), is_resource_exhausted(error));
        }
        result
    }

    /// Runs a blocking change to the log.
    async fn change(&self, call: impl FnOnce(&Log) -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let (shared, _pending) = (self.shared.clone(), self.shared.writes.begin());
        let change = move || call(&shared.log);
        self.fail_dir_on_error(blocking(self.shared.offload, change).await)
    }
}

impl Shared {
    fn write(&self, entries: Vec<Entry>, callback: IOFlushed<MetadataRaft>) -> io::Result<()> {
        let log = &self.log;
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let first = offset(first.log_id.index);
        let end = offset(last.log_id.index).saturating_add(1);
        if first != log.log_end_offset() {
            // After installing a snapshot from the leader, the log restarts at the next index.
            if log.log_start_offset() != log.log_end_offset() {
                return Err(io_error(format!(
                    "entry {first} would leave a gap after log end offset {}",
                    log.log_end_offset()
                )));
            }
            log.truncate_fully_and_start_at(first).map_err(log_error)?;
        }
        let batches = entries.iter().map(entry::encode).collect::<Result<Vec<_>, _>>().map_err(io_error)?;
        // Register first: the sync may finish before the append returns.
        self.flushing.waiting.lock().push_back((end, callback, self.writes.begin()));
        let options = AppendOptions { leader_epoch: 0, origin: Origin::Replication, now_ms: 0 };
        log.append(batches, options).map(|_| ()).map_err(append_error)
    }
}

/// Explains why the node refuses to start with an empty metadata log.
fn missing_log_message(dir: &Path, marker: &Path) -> String {
    format!(
        "{} is missing, including this node's votes and acknowledged entries: a voter must not restart with an \
         empty metadata log. Restore the directory, or start the node with a new, empty metadata.log.dir and keep \
         its partitions. If the node is not a voter, delete {} so that it fetches the metadata again",
        dir.display(),
        marker.display()
    )
}

/// Creates the log's directory durably.
pub(crate) fn create(storage: &MetadataStorage, dir: &Path) -> io::Result<()> {
    if storage.disk.exists(dir)? {
        return Ok(());
    }
    storage.disk.create_dir_all(dir)?;
    storage.disk.sync_dir(&storage.log_dir)
}

/// Converts an index to an offset. Indexes count entries and never reach 2^63.
fn offset(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX)
}

impl RaftLogStorage<MetadataRaft> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<MetadataRaft>> {
        Ok(LogState { last_purged_log_id: self.purged(), last_log_id: self.last_log_id().await? })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &VoteOf<MetadataRaft>) -> io::Result<()> {
        self.wait_durable().await?;
        let state = QuorumState { vote: Some(*vote), proven: self.durable_index(), ..*self.state.state() };
        self.save(state).await?;
        *self.shared.vote.lock() = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<MetadataRaft>>) -> io::Result<()> {
        let (write, _pending) = (self.state.prepare_note(committed, self.durable_index()), self.shared.writes.begin());
        self.fail_dir_on_error(blocking(self.shared.offload, write).await.map(drop))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<MetadataRaft>>> {
        // The commit index is written without a sync, so it may have survived a crash that lost the entry it refers to.
        Ok(self.state.state().committed.min(self.last_log_id().await?))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<MetadataRaft>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<MetadataRaft>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let shared = self.shared.clone();
        let entries = entries.into_iter().collect();
        self.change(move |_| shared.write(entries, callback)).await
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogIdOf<MetadataRaft>>) -> io::Result<()> {
        self.wait_durable().await?;
        let end = last_log_id.map_or(0, |last| offset(last.index + 1));
        let durable_index = self.durable_index().min(u64::try_from(end).unwrap_or(0));
        self.save(QuorumState { proven: durable_index, ..*self.state.state() }).await?;
        self.change(move |log| match end <= log.log_start_offset() {
            true => log.truncate_fully_and_start_at(log.log_start_offset()).map_err(log_error),
            false if end < log.log_end_offset() => log.truncate_to(end).map_err(log_error),
            false => Ok(()),
        })
        .await?;
        self.shared.flushing.durable.send_modify(|durable| durable.end = durable.end.min(end));
        Ok(())
    }

    async fn purge(&mut self, log_id: LogIdOf<MetadataRaft>) -> io::Result<()> {
        self.wait_durable().await?;
        if self.purged().is_some_and(|purged| purged.index >= log_id.index) {
            return Ok(());
        }
        // Save the purge point before deleting entries: leftover entries below it are ignored, but a lost purge point
        // cannot be reconstructed.
        let durable_index = self.durable_index();
        self.save(QuorumState { purged: Some(log_id), proven: durable_index, ..*self.state.state() }).await?;
        let start = offset(log_id.index + 1);
        self.change(move |log| {
            if start >= log.log_end_offset() {
                return log.truncate_fully_and_start_at(start).map_err(log_error);
            }
            log.advance_start_offset(start, log.log_end_offset()).map_err(log_error)?;
            log.retain(0, log.log_end_offset()).map_err(log_error)?;
            log.purge(0).map(|_| ()).map_err(log_error)
        })
        .await?;
        let log_end = self.shared.log.log_end_offset();
        self.shared.flushing.durable.send_modify(|durable| durable.end = log_end);
        *self.shared.purged.lock() = Some(log_id);
        Ok(())
    }
}
