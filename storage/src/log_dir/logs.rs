//! Manages the logs of a directory: opening, maintenance, checkpoints and shutdown.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    sync::{Arc, atomic::Ordering},
};

use goatq_protocol::Uuid;

use super::backlog::Backlog;
use super::offset_checkpoint::CheckpointedOffsets;
use super::{FoundPartition, LastShutdown, LogDir, clean_shutdown};
use crate::commit::group_commit::DurableListener;
use crate::config::LogConfig;
use crate::error::{LogError, OpenError};
use crate::io::{DiskFile, is_out_of_descriptors, is_resource_exhausted, parallel, replace_file};
use crate::layout::names::{parse_partition_dir, partition_dir};
use crate::log::{Log, Loss, OpenHints, OpenOptions};

/// A request to open or create a log.
#[derive(Clone, Debug)]
pub struct LogRequest {
    /// The topic name, which must be legal in Kafka.
    pub topic: String,
    /// Partition, not negative.
    pub partition: i32,
    /// The topic ID, or `None` for a log without one (the metadata log).
    pub topic_id: Option<Uuid>,
    /// The log's configuration.
    pub config: LogConfig,
    /// Receives the log's durability notifications.
    pub listener: Arc<dyn DurableListener>,
}

/// The reason a log could not be opened or created.
#[derive(Debug, thiserror::Error)]
pub enum OpenLogError {
    /// The log is already open.
    #[error("log {0} is already open")]
    AlreadyOpen(String),
    /// The name is not a valid partition directory name.
    #[error("{0:?} is not a valid partition directory name")]
    UnusableName(String),
    /// The log directory is offline after an earlier failure.
    #[error("log directory is offline after an earlier failure")]
    Poisoned,
    /// The partition directory could not be created.
    #[error("failed to create the partition directory: {0}")]
    Make(Arc<io::Error>),
    /// Opening or recovering the log itself failed.
    #[error(transparent)]
    Log(#[from] OpenError),
}

impl OpenLogError {
    /// Returns whether the error is transient: disk space or file descriptors ran out, and the log is intact.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Make(error) => is_resource_exhausted(error),
            Self::Log(OpenError::Io(error)) => is_resource_exhausted(error),
            _ => false,
        }
    }
}

/// The reason the maintenance or shutdown of a directory failed.
#[derive(Debug, thiserror::Error)]
pub enum MaintenanceError {
    /// Some logs failed; the work was done for the others.
    #[error("{failed}")]
    Logs {
        /// The failed logs and their errors.
        failed: FailedLogs,
    },
    /// The log directory is offline after an earlier failure.
    #[error("log directory is offline after an earlier failure")]
    Poisoned,
    /// An I/O operation failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Failed logs and their errors, by directory name.
#[derive(Debug, Default)]
pub struct FailedLogs(pub Vec<(String, LogError)>);

impl FailedLogs {
    fn into_result(self) -> Result<(), MaintenanceError> {
        if self.0.is_empty() { Ok(()) } else { Err(MaintenanceError::Logs { failed: self }) }
    }
}

impl fmt::Display for FailedLogs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |index| if index == 0 { "" } else { "; " };
        self.0
            .iter()
            .enumerate()
            .try_for_each(|(index, (name, error))| write!(f, "{}{name}: {error}", separator(index)))
    }
}

/// The number of logs that are opened before their files are synced together.
const OPEN_BATCH_SIZE: usize = 256;

/// An opened log that may be used once these files are synced.
pub(super) struct OpenedLog {
    name: String,
    pub(super) log: Arc<Log>,
    pub(super) unsynced: Vec<Arc<dyn DiskFile>>,
}

impl LogDir {
    /// Sets how many logs are opened or closed concurrently from now on.
    pub fn set_recovery_threads(&self, count: usize) {
        *self.recovery_threads.lock() = count;
    }

    pub(super) fn recovery_threads(&self) -> usize {
        *self.recovery_threads.lock()
    }

    /// Returns the log of a partition, if it is open.
    pub fn log(&self, topic: &str, partition: i32) -> Option<Arc<Log>> {
        self.logs.lock().get(&partition_dir(topic, partition)).cloned()
    }

    /// Returns all open logs, ordered by directory name.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.logs.lock().values().cloned().collect()
    }

    /// Returns the open logs that have changed since the last maintenance or have work left, ordered by directory name.
    /// The others need neither [`Log::flush`] nor [`Log::purge`].
    pub fn active_logs(&self) -> Vec<Arc<Log>> {
        let mut active = self.resources.active.list();
        active.retain(|log| self.logs.lock().get(log.name()).is_some_and(|open| Arc::ptr_eq(open, log)));
        active
    }

    /// Opens or creates one log; see [`LogDir::open_logs`].
    pub fn open_log(&self, request: LogRequest, now_ms: i64) -> Result<Arc<Log>, OpenLogError> {
        let name = partition_dir(&request.topic, request.partition);
        self.open_logs(vec![request], now_ms).pop().unwrap_or(Err(OpenLogError::UnusableName(name)))
    }

    /// Opens logs in parallel, creating missing ones and recovering the others. Returns one result per request, in
    /// order. Blocks.
    pub fn open_logs(&self, requests: Vec<LogRequest>, now_ms: i64) -> Vec<Result<Arc<Log>, OpenLogError>> {
        let mut names = BTreeSet::new();
        let checked: Vec<Result<(String, LogRequest), OpenLogError>> = requests
            .into_iter()
            .map(|request| {
                let name = self.check_name(&request)?;
                if names.insert(name.clone()) { Ok((name, request)) } else { Err(OpenLogError::AlreadyOpen(name)) }
            })
            .collect();
        // A new log's directory must be durable before any record in it can be.
        let created = self.create_missing(&names).map_err(Arc::new);
        let mut opened = Vec::with_capacity(checked.len());
        let mut checked = checked.into_iter();
        loop {
            let chunk: Vec<_> = checked.by_ref().take(OPEN_BATCH_SIZE).collect();
            if chunk.is_empty() {
                return opened;
            }
            let chunk = parallel::map(self.recovery_threads(), chunk, |request| {
                let (name, request) = request?;
                created.as_ref().map_err(|error| OpenLogError::Make(error.clone()))?;
                let offsets = self.checkpoints.offsets(&name);
                self.open_one(name, request, now_ms, offsets)
            });
            opened.extend(self.sync_opened(chunk));
        }
    }

    /// Syncs the files that recovery left unsynced, for all these logs together, then registers the logs.
    pub(super) fn sync_opened(
        &self,
        opened: Vec<Result<OpenedLog, OpenLogError>>,
    ) -> Vec<Result<Arc<Log>, OpenLogError>> {
        let unsynced_files = |(at, opened): (usize, &Result<OpenedLog, OpenLogError>)| {
            let unsynced = opened.as_ref().map_or(&[][..], |opened| &opened.unsynced);
            unsynced.iter().map(|file| (at, file.clone())).collect::<Vec<_>>()
        };
        let (owners, files): (Vec<usize>, Vec<Arc<dyn DiskFile>>) =
            opened.iter().enumerate().flat_map(unsynced_files).unzip();
        let synced = owners.into_iter().zip(parallel::sync_all(&files));
        let mut failed: BTreeMap<usize, io::Error> =
            synced.filter_map(|(at, synced)| Some((at, synced.err()?))).collect();
        let register = |(at, opened): (usize, Result<OpenedLog, OpenLogError>)| {
            let OpenedLog { name, log, .. } = opened?;
            if let Some(error) = failed.remove(&at) {
                self.health.poison(&format!("failed to sync {name} after recovery: {error}"));
                return Err(OpenLogError::Log(error.into()));
            }
            self.unopened.lock().remove(&name);
            self.logs.lock().insert(name, log.clone());
            log.wake();
            Ok(log)
        };
        opened.into_iter().enumerate().map(register).collect()
    }

    pub(super) fn check_name(&self, request: &LogRequest) -> Result<String, OpenLogError> {
        let name = partition_dir(&request.topic, request.partition);
        let is_valid = !request.topic.contains(['/', '\0']) && name.len() <= 255;
        if !is_valid || parse_partition_dir(&name) != Some((&request.topic, request.partition)) {
            return Err(OpenLogError::UnusableName(name));
        }
        if self.health.is_poisoned() {
            return Err(OpenLogError::Poisoned);
        }
        if self.logs.lock().contains_key(&name) { Err(OpenLogError::AlreadyOpen(name)) } else { Ok(name) }
    }

    fn create_missing(&self, names: &BTreeSet<String>) -> io::Result<()> {
        let mut missing = Vec::new();
        for name in names {
            if self.checkpoints.has_predecessor(name) || !self.disk.exists(&self.path.join(name))? {
                missing.push(name.clone());
            }
        }
        if missing.is_empty() {
            // An interrupted earlier attempt may have created the directories without syncing them.
            return if self.unsynced_entries.load(Ordering::SeqCst) { self.sync_entries() } else { Ok(()) };
        }
        self.invalidate_journal(&missing)?;
        self.unsynced_entries.store(true, Ordering::SeqCst);
        for name in &missing {
            let path = self.path.join(name);
            self.disk.create_dir_all(&path)?;
            let until = self.checkpoints.vanished(name);
            if until.is_some() || self.checkpoints.is_suspected(name) {
                // Record the loss in the new log; otherwise the replica would appear complete.
                Loss { until }.write(&*self.disk, &path)?;
            }
        }
        self.sync_entries()?;
        // Do this last, because the checkpoint entries are the evidence of vanished logs. A failure here or earlier is
        // retried.
        self.checkpoints.remove_durably(&missing)
    }

    /// Durably removes the checkpoint and journal entries of earlier logs with these names.
    pub(super) fn forget_predecessors(&self, names: &[String]) -> io::Result<()> {
        self.checkpoints.remove_durably(names)?;
        self.invalidate_journal(names)
    }

    /// Durably invalidates the journal entries of earlier logs with these names.
    fn invalidate_journal(&self, names: &[String]) -> io::Result<()> {
        if !names.iter().any(|name| self.used_names.lock().contains(&name_hash(name))) {
            return Ok(());
        }
        self.commit.invalidate_journal(names.iter().map(String::as_str)).inspect_err(|error| {
            if !is_resource_exhausted(error) {
                self.health.poison(&format!("failed to write the journal head file: {error}"));
            }
        })
    }

    /// Syncs the directory's entries. A failure poisons the directory, unless file descriptors ran out.
    pub(super) fn sync_entries(&self) -> io::Result<()> {
        // Clear the flag first, because the sync does not cover concurrent changes.
        self.unsynced_entries.store(false, Ordering::SeqCst);
        self.disk.sync_dir(&self.path).inspect_err(|error| {
            self.unsynced_entries.store(true, Ordering::SeqCst);
            if !is_out_of_descriptors(error) {
                self.health.poison(&format!("failed to sync the log directory: {error}"));
            }
        })
    }

    pub(super) fn open_one(
        &self,
        name: String,
        request: LogRequest,
        now_ms: i64,
        offsets: CheckpointedOffsets,
    ) -> Result<OpenedLog, OpenLogError> {
        self.used_names.lock().insert(name_hash(&name));
        let untouched = self.unopened.lock().contains(&name);
        let hints = if untouched { self.open_hints(&name, &request) } else { OpenHints::default() };
        let high_watermark = self.checkpoints.high_watermark(&name);
        // Old releases delete segments before they save the log start offset, and may have crashed in between.
        let has_crashed = untouched && self.last_shutdown == LastShutdown::Unclean;
        let is_start_saved = !(has_crashed && self.checkpoints.predate_checksums);
        let is_start_lost = untouched && self.checkpoints.has_lost_starts;
        let hints = OpenHints { is_start_saved, is_start_lost, high_watermark, ..hints };
        let options = OpenOptions {
            dir: self.path.join(&name),
            topic_id: request.topic_id,
            config: request.config,
            clean: self.last_shutdown != LastShutdown::Unclean && untouched,
            recovery_point: offsets.recovery_point,
            log_start_offset: offsets.log_start_offset,
            first_dirty_offset: offsets.first_dirty_offset,
        };
        let resources = &self.resources;
        let checkpoints = self.checkpoints.clone();
        let opened =
            Log::open_unsynced(resources, &self.commit, checkpoints, request.listener, options, &hints, now_ms);
        let (log, unsynced) = opened?;
        Ok(OpenedLog { name, log, unsynced })
    }

    /// Returns a log's checkpointed high watermark, or `None` if [`LogDir::set_high_watermarks`] never recorded one.
    /// The log may end below it if a crash lost page cache data.
    pub fn high_watermark(&self, topic: &str, partition: i32) -> Option<i64> {
        self.checkpoints.high_watermark(&partition_dir(topic, partition))
    }

    /// Returns whether the saved log start offsets were lost at startup, which revives trimmed records.
    pub fn has_lost_start_offsets(&self) -> bool {
        self.checkpoints.has_lost_starts
    }

    /// Returns whether the recovery points were lost at startup, so that a missing log may have left no trace.
    pub fn has_lost_recovery_points(&self) -> bool {
        self.checkpoints.has_lost_recovery_points
    }

    /// If a partition has no folder, makes its next log report a [`Loss`], even if no checkpoint lists it. Blocks.
    pub fn suspect_vanished(&self, topic: &str, partition: i32) {
        if self.folder(topic, partition).is_none() {
            self.checkpoints.suspect_vanished(&partition_dir(topic, partition));
        }
    }

    /// Forgets the missing logs that no longer belong here, so that a later topic of the same name reports no loss.
    pub fn retain_vanished(&self, belongs: impl Fn(&str, i32) -> bool) {
        for name in self.checkpoints.vanished_logs() {
            if parse_partition_dir(&name).is_some_and(|(topic, partition)| !belongs(topic, partition)) {
                self.checkpoints.forget(&name);
            }
        }
    }

    /// Records high watermarks by [`Log::name`], skipping logs that are not open here. The next [`LogDir::maintain`] or
    /// [`LogDir::close_clean`] writes them to Kafka's `replication-offset-checkpoint`.
    pub fn set_high_watermarks<'a>(&self, offsets: impl Iterator<Item = (&'a str, i64)>) {
        // Hold the lock so that nothing is recorded for a log that is being deleted.
        let logs = self.logs.lock();
        self.checkpoints.set_high_watermarks(offsets.filter(|(name, _)| logs.contains_key(*name)));
    }

    /// Returns the facts established at startup about a log that has not been touched since.
    fn open_hints(&self, name: &str, request: &LogRequest) -> OpenHints {
        let order =
            |found: &FoundPartition| (found.topic.as_str(), found.partition).cmp(&(&request.topic, request.partition));
        let found = self.found.binary_search_by(order).ok().and_then(|at| self.found.get(at));
        let topic_id = found.and_then(|found| found.topic_id);
        OpenHints {
            topic_id: topic_id.is_some() && topic_id == request.topic_id,
            synced: self.commit.journal().map(|journal| journal.take_synced(name)).unwrap_or_default(),
            ..OpenHints::default()
        }
    }

    /// Runs periodic maintenance: checks the free space, writes due checkpoints and removes the files of deleted logs.
    /// Call it about once a second. Blocks, but returns immediately if another run is in progress.
    pub fn maintain(&self, now_ms: i64) -> Result<(), MaintenanceError> {
        let Some(_running) = self.maintenance.try_lock() else { return Ok(()) };
        let _work = self.health.stall().begin_work();
        self.resources.ahead.expire(now_ms);
        self.resources.tails.arena.trim();
        if self.resources.tails.tick() {
            self.resources.sweep_tails();
        }
        if let Some(Err(error)) = self.commit.journal().map(|journal| journal.maintain(&self.health)) {
            tracing::warn!(dir = %self.path.display(), %error, "failed to remove unused journal files; retrying later");
        }
        self.commit.maintain(self.resources.tails.limit());
        self.resources.active.begin_round();
        self.commit.wake_write_back();
        self.health.check_space()?;
        // Delete before writing anything, so that a full disk cannot prevent freeing space.
        let removed = self.purge_deleted_logs(now_ms);
        if !self.health.is_poisoned() {
            self.restore_files_if_due();
            self.checkpoint_logs(now_ms, false)?;
            self.resources.active.end_round();
        }
        Ok(removed?)
    }

    /// Writes checkpoints for all logs now, due or not. Blocks.
    pub fn checkpoint(&self, now_ms: i64) -> Result<(), MaintenanceError> {
        let _running = self.maintenance.lock();
        self.checkpoint_logs(now_ms, true)
    }

    /// Makes a log's start offset survive a restart, as far as the log is durable, along with those of the other logs.
    /// Checkpoints no log. Blocks.
    pub fn save_start_offset(&self, name: &str) -> Result<(), MaintenanceError> {
        let _running = self.maintenance.lock();
        let Some(log) = self.logs.lock().get(name).cloned() else { return Ok(()) };
        let mut is_unsaved = log.saved_start_offset() != log.log_start_offset();
        while is_unsaved {
            let stamp = self.checkpoints.begin_round();
            let logs = self.active_logs();
            let mut moved = moved_starts(&logs);
            let stale: Vec<_> =
                moved.extract_if(.., |(log, _)| !self.propose(log, stamp, log.recovery_point())).collect();
            // Only if retention has saved an earlier start offset during this round.
            is_unsaved = stale.iter().any(|(log, _)| log.name() == name);
            self.write_offsets(moved)?;
        }
        Ok(())
    }

    /// Proposes a log's offsets. If they may be stale, it returns false and the next round tries again.
    fn propose(&self, log: &Log, stamp: u64, recovery_point: i64) -> bool {
        let is_accepted = self.checkpoints.propose(log.name(), stamp, offsets_of(log, recovery_point));
        if !is_accepted {
            log.wake();
        }
        is_accepted
    }

    /// Writes the proposed offsets. A full disk must not hold up DeleteRecords, which frees space.
    fn write_offsets(&self, moved_starts: Vec<(Arc<Log>, i64)>) -> std::io::Result<()> {
        let written = self.checkpoints.write();
        if written.as_ref().err().is_none_or(crate::io::is_resource_exhausted) {
            moved_starts.into_iter().for_each(|(log, start)| log.on_start_saved(start));
        }
        written
    }

    /// Checkpoints all logs, or the active ones that are due.
    fn checkpoint_logs(&self, now_ms: i64, all: bool) -> Result<(), MaintenanceError> {
        // Begin the round first, so that it rejects the offsets of any listed log that is then deleted.
        let stamp = self.checkpoints.begin_round();
        let logs = if all { self.logs() } else { self.active_logs() };
        let mut moved = moved_starts(&logs);
        let mut backlog = Backlog::default();
        for (index, log) in logs.iter().enumerate() {
            if !self.propose(log, stamp, log.recovery_point()) {
                moved.retain(|(other, _)| !Arc::ptr_eq(other, log));
            }
            backlog.add(index, log.checkpoint_due(now_ms), log.written_since_checkpoint());
        }
        // A checkpoint syncs five files. More of them would undo what a grown journal saves.
        let grown_journal = self.commit.journal().map_or(0, |journal| journal.grown_bytes());
        let max_bytes = self.max_uncheckpointed_bytes + grown_journal;
        let due = match all {
            true => logs,
            false => backlog.select(max_bytes).map(|index| logs[index].clone()).collect(),
        };
        let mut failed = self.checkpoint_in_parallel(due, stamp, |log| log.checkpoint(now_ms));
        // These logs were deleted meanwhile.
        failed.0.retain(|(_, error)| !matches!(error, LogError::Closed));
        // Save the successful checkpoints even if other logs failed.
        self.write_offsets(moved)?;
        failed.into_result()
    }

    /// Checkpoints logs in parallel, so that their syncs share file system commits, and proposes their new offsets.
    fn checkpoint_in_parallel(
        &self,
        logs: Vec<Arc<Log>>,
        stamp: u64,
        checkpoint: impl Fn(&Log) -> Result<i64, LogError> + Sync,
    ) -> FailedLogs {
        let failures = parallel::map(self.recovery_threads(), logs, |log| {
            let proposed = checkpoint(&log).map(|point| self.propose(&log, stamp, point));
            proposed.err().map(|error| (log.name().to_owned(), error))
        });
        FailedLogs(failures.into_iter().flatten().collect())
    }

    /// Shuts down cleanly: closes all logs, writes the checkpoint files and the clean shutdown marker, and makes
    /// [`LogDir::run`] return. A failed directory gets no marker. `broker_epoch` is the current broker epoch, or -1 for
    /// none (KIP-966). Blocks.
    pub fn close_clean(&self, broker_epoch: i64, now_ms: i64) -> Result<(), MaintenanceError> {
        let _running = self.maintenance.lock();
        self.commit.journal().inspect(|journal| journal.release_claim());
        let logs = std::mem::take(&mut *self.logs.lock()).into_values().collect();
        let failed = self.checkpoint_in_parallel(logs, self.checkpoints.begin_round(), |log| log.close(now_ms));
        self.commit.close();
        failed.into_result()?;
        if self.health.is_poisoned() {
            return Err(MaintenanceError::Poisoned);
        }
        self.checkpoints.write()?;
        self.restore_files();
        // Logs that were opened separately may still have data in the journal.
        let closed = self.commit.journal().map_or(Ok(()), |journal| journal.close());
        closed.inspect_err(|error| {
            if !is_resource_exhausted(error) {
                self.health.poison(&format!("failed to close the journal: {error}"));
            }
        })?;
        let unopened = self.unopened.lock().clone();
        if self.last_shutdown == LastShutdown::Unclean && !unopened.is_empty() {
            // The marker would skip recovery for logs that have not been recovered since the previous crash.
            tracing::warn!(dir = %self.path.display(), ?unopened, "not writing the clean shutdown marker because some logs were never recovered; the next startup will \
             run recovery");
            return Ok(());
        }
        let marker = self.path.join(clean_shutdown::FILE_NAME);
        Ok(replace_file(&*self.disk, &marker, clean_shutdown::encode(broker_epoch).as_bytes())?)
    }
}

/// A collision costs only a write of the journal's head.
fn name_hash(name: &str) -> u32 {
    crc32c::crc32c(name.as_bytes()) >> 16
}

pub(super) fn offsets_of(log: &Log, recovery_point: i64) -> CheckpointedOffsets {
    CheckpointedOffsets {
        recovery_point: Some(recovery_point),
        log_start_offset: log.durable_start_offset(),
        first_dirty_offset: log.first_dirty_offset(),
    }
}

/// Returns the logs whose start offset is not saved, with that offset.
fn moved_starts(logs: &[Arc<Log>]) -> Vec<(Arc<Log>, i64)> {
    let moved = logs.iter().filter(|log| log.saved_start_offset() < log.log_start_offset());
    moved.map(|log| (log.clone(), log.durable_start_offset())).collect()
}
