//! A test harness: one log on a simulated disk, with the services that a log directory would provide.

use std::{
    collections::BTreeMap,
    future::Future,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, NewRecord, split};
use goatq_storage::commit::group_commit::{GroupCommit, NoListener};
use goatq_storage::commit::journal::{Journal, JournalLimits, Replayed};
use goatq_storage::config::{CacheLimits, LogConfig};
use goatq_storage::error::{AppendError, OpenError};
use goatq_storage::health::{DirHealth, Reserve};
use goatq_storage::io::Disk;
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::{AppendOptions, Appended, Checkpoints, Log, LogResources, OpenOptions, Origin};
use parking_lot::Mutex;

/// Runs a future to completion by busy polling, which is all that the simulated disk needs.
pub(crate) fn wait<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return output;
        }
    }
}

/// An always durable stand-in for the checkpoint files of a log directory.
#[derive(Debug, Default)]
pub(crate) struct MemoryCheckpoints {
    pub(crate) recovery_points: Mutex<BTreeMap<String, i64>>,
}

impl Checkpoints for MemoryCheckpoints {
    fn lower_recovery_point(&self, log: &str, offset: i64) -> std::io::Result<()> {
        if let Some(point) = self.recovery_points.lock().get_mut(log) {
            *point = (*point).min(offset);
        }
        Ok(())
    }

    fn lower_high_watermark(&self, _: &str, _: i64) -> std::io::Result<()> {
        Ok(())
    }
}

/// How the log is shut down before it is reopened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// A clean shutdown.
    Clean,
    /// The process was killed.
    Kill,
    /// The power was cut.
    Crash,
}

/// A log and its dependencies.
pub(crate) struct Bench {
    pub(crate) disk: SimDisk,
    pub(crate) checkpoints: Arc<MemoryCheckpoints>,
    pub(crate) resources: Arc<LogResources>,
    pub(crate) commit: GroupCommit,
    pub(crate) log: Arc<Log>,
    pub(crate) config: LogConfig,
    pub(crate) limits: CacheLimits,
    pub(crate) journal: JournalLimits,
    /// The result of the journal replay at this startup.
    pub(crate) replayed: Replayed,
    /// The value in `log-start-offset-checkpoint`.
    pub(crate) start: i64,
    pub(crate) first_dirty: i64,
    pub(crate) now_ms: i64,
}

pub(crate) fn dir() -> PathBuf {
    PathBuf::from("/logs/t-0")
}

impl Bench {
    pub(crate) fn new(seed: u64, config: LogConfig) -> Bench {
        Bench::with_limits(seed, config, CacheLimits { open_files: 8, index_bytes: 64 << 10, tail_bytes: 16 << 10 })
    }

    pub(crate) fn with_limits(seed: u64, config: LogConfig, limits: CacheLimits) -> Bench {
        Bench::with_journal(seed, config, limits, JournalLimits::NONE)
    }

    pub(crate) fn with_journal(seed: u64, config: LogConfig, limits: CacheLimits, journal: JournalLimits) -> Bench {
        let disk = SimDisk::new(seed);
        disk.create_dir_all(Path::new("/logs")).unwrap();
        disk.sync_dir(Path::new("/")).unwrap();
        let checkpoints = Arc::new(MemoryCheckpoints::default());
        Bench::open(disk, checkpoints, config, (limits, journal), 0, true, 0, 1_000).unwrap()
    }

    #[expect(clippy::too_many_arguments, reason = "takes the fields of the previous harness individually")]
    fn open(
        disk: SimDisk,
        checkpoints: Arc<MemoryCheckpoints>,
        config: LogConfig,
        limits: (CacheLimits, JournalLimits),
        start: i64,
        clean: bool,
        first_dirty: i64,
        now_ms: i64,
    ) -> Result<Bench, OpenError> {
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let (limits, journal) = limits;
        let resources = LogResources::new(shared.clone(), limits);
        let health = DirHealth::new(shared.clone(), Path::new("/logs"), Reserve::default());
        let (opened, replayed) = Journal::open(shared, Path::new("/logs"), journal, clean, 1)?;
        let commit = GroupCommit::with_journal(health, opened);
        let options = OpenOptions {
            dir: dir(),
            topic_id: None,
            config: config.clone(),
            clean,
            recovery_point: checkpoints.recovery_points.lock().get("t-0").copied().or(Some(0)),
            log_start_offset: start,
            first_dirty_offset: first_dirty,
        };
        let log = Log::open(&resources, &commit, checkpoints.clone(), Arc::new(NoListener), options, now_ms)?;
        Ok(Bench {
            disk,
            checkpoints,
            resources,
            commit,
            log,
            config,
            limits,
            journal,
            replayed,
            start,
            first_dirty,
            now_ms,
        })
    }

    /// Moves the start of a new log.
    pub(crate) fn starting_at(self, start: i64) -> Bench {
        if start > 0 {
            self.log.truncate_fully_and_start_at(start).unwrap();
        }
        Bench { start, ..self }
    }

    /// Shuts the log down in the given way and reopens it.
    pub(crate) fn reopen(self, end: End) -> Result<Bench, OpenError> {
        if end == End::Clean {
            self.log.close(self.now_ms).unwrap();
            self.save_recovery_point();
            self.commit.journal().unwrap().close().unwrap();
        }
        let disk = match end {
            End::Crash => self.disk.crash(),
            End::Clean | End::Kill => self.disk.restart(),
        };
        let Bench { checkpoints, config, limits, journal, start, first_dirty, now_ms, .. } = self;
        Bench::open(disk, checkpoints, config, (limits, journal), start, end == End::Clean, first_dirty, now_ms)
    }

    /// Saves the recovery point, as the log directory does after a checkpoint.
    pub(crate) fn save_recovery_point(&self) {
        self.checkpoints.recovery_points.lock().insert("t-0".to_owned(), self.log.recovery_point());
    }

    pub(crate) fn checkpoint(&self) {
        self.log.checkpoint(self.now_ms).unwrap();
        self.save_recovery_point();
    }

    /// Runs one commit round.
    pub(crate) fn sync(&self) -> usize {
        wait(self.commit.commit_round())
    }

    pub(crate) fn append(&self, batch: Batch) -> Result<Appended, AppendError> {
        self.append_as(batch, Origin::Client)
    }

    pub(crate) fn append_as(&self, batch: Batch, origin: Origin) -> Result<Appended, AppendError> {
        let options = AppendOptions { leader_epoch: 0, origin, now_ms: self.now_ms };
        self.log.append(vec![batch], options)
    }

    /// Reads all batches from the log start, `max_bytes` at a time.
    pub(crate) fn read_all(&self, max_bytes: usize) -> Vec<Batch> {
        let mut batches = Vec::new();
        let mut offset = self.log.log_start_offset();
        while offset < self.log.log_end_offset() {
            let slice = self.log.read(offset, max_bytes, i64::MAX, true).unwrap();
            let read = batches_of(&wait(slice.load()).unwrap());
            // Compaction may have removed all remaining records.
            let Some(last) = read.last() else { break };
            offset = last.header().next_offset();
            batches.extend(read);
        }
        batches
    }

    /// Verifies all indexes, and returns the base offsets of the segments whose indexes were rebuilt.
    pub(crate) fn verify_indexes(&self) -> Vec<i64> {
        let bases = self.log.segment_spans().into_iter().map(|(span, _)| span.start);
        bases.filter(|base| self.log.verify_indexes(*base).unwrap()).collect()
    }

    /// Returns the names and lengths of the log's files.
    pub(crate) fn files(&self) -> Vec<(String, u64)> {
        let entries = self.disk.list(&dir()).unwrap();
        entries.into_iter().map(|entry| (entry.name, entry.len)).collect()
    }
}

/// Parses the chunks of a read into batches.
pub(crate) fn batches_of(chunks: &[Bytes]) -> Vec<Batch> {
    let bytes = Bytes::from(chunks.concat());
    split(&bytes).map(|batch| batch.unwrap()).collect()
}

/// Builds a batch of records with these keys and values and a single timestamp.
pub(crate) fn batch(options: BatchOptions, timestamp: i64, records: &[(Option<&str>, Option<&str>)]) -> Batch {
    let mut builder = BatchBuilder::new(options);
    for (key, value) in records {
        let (key, value) = (key.map(str::as_bytes), value.map(str::as_bytes));
        builder.push(NewRecord { timestamp, key, value, headers: &[] }).unwrap();
    }
    builder.build_batch().unwrap()
}
