//! The node's log directories: which are online or cordoned, and where new replicas are placed.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use bytestring::ByteString;
use goatq_config::{BrokerConfig, LiveConfig};
use goatq_protocol::Uuid;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log_dir::{LogDir, LogDirError};
use parking_lot::{Mutex, MutexGuard};

pub mod moves;

pub use moves::MoveRequestError;
use moves::{FutureLog, MoveRequests};

/// The `cordoned.log.dirs` value that selects all directories.
const ALL: &str = "*";

/// A topic name and partition index.
pub type ReplicaName = (ByteString, i32);

/// The location of a replica's log.
#[derive(Debug, Clone, Copy)]
pub struct LogLocation {
    /// Index into [`Directories::open`].
    pub dir_index: usize,
    /// Whether the log was created there during this incarnation of the node.
    pub newly_created: bool,
}

/// The log directories and the placement of replicas in them.
#[derive(Debug)]
pub struct Directories {
    open: Vec<Arc<LogDir>>,
    /// Directories that failed to open at startup.
    failed: Vec<PathBuf>,
    config: Arc<LiveConfig>,
    /// Each replica's location, found at startup or assigned since.
    locations: Mutex<HashMap<ReplicaName, LogLocation>>,
    /// Requested directories, for replicas to be moved or not yet created.
    requested: MoveRequests,
    /// The future logs of moves in progress.
    future_logs: Mutex<BTreeMap<ReplicaName, FutureLog>>,
    /// Recoverable topics that were purged because one of these directories was short of space.
    pub early_purges: AtomicU64,
}

impl Directories {
    /// Creates the set. `open` must not be empty; `failed` lists the directories that could not be opened.
    pub fn new(open: Vec<Arc<LogDir>>, failed: Vec<PathBuf>, config: Arc<LiveConfig>) -> Self {
        Self {
            open,
            failed,
            config,
            locations: Mutex::default(),
            requested: MoveRequests::default(),
            future_logs: Mutex::default(),
            early_purges: AtomicU64::new(0),
        }
    }

    /// Returns the opened directories, in `log.dirs` order.
    pub fn open(&self) -> &[Arc<LogDir>] {
        &self.open
    }

    /// Returns the directories that failed to open at startup.
    pub fn failed(&self) -> &[PathBuf] {
        &self.failed
    }

    /// Records this process's incarnation id in every healthy directory, before other nodes learn of it. A directory is
    /// marked as failed if the write fails. Blocks.
    ///
    /// # Errors
    /// Fails if no healthy directory remains.
    pub fn record_incarnation(&self, incarnation: Uuid) -> Result<(), LogDirError> {
        let mut last_error = None;
        for (_, dir) in self.healthy() {
            if let Err(error) = dir.record_incarnation(incarnation) {
                tracing::error!(%error, "failed to write the incarnation id to a log directory; marking it as failed, so its replicas \
                 are offline");
                dir.health().fail(&error.to_string(), error.is_transient());
                last_error = Some(error);
            }
        }
        match last_error {
            Some(error) if self.healthy().next().is_none() => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the ids of the healthy directories.
    pub fn online(&self) -> Vec<Uuid> {
        self.healthy().map(|(_, dir)| dir.directory_id()).collect()
    }

    /// Returns the ids of the cordoned directories.
    pub fn cordoned(&self) -> Vec<Uuid> {
        self.healthy().filter(|(_, dir)| self.is_cordoned(dir.path())).map(|(_, dir)| dir.directory_id()).collect()
    }

    /// Returns whether a directory is cordoned (KIP-1066), by either its configured or its absolute path.
    pub fn is_cordoned(&self, path: &Path) -> bool {
        let config = self.config.current();
        config
            .log
            .cordoned_dirs
            .iter()
            .any(|named| named == ALL || normalize_path(Path::new(named)) == normalize_path(path))
    }

    /// Returns whether an item of `cordoned.log.dirs` selects a directory, which may have failed.
    pub fn can_cordon(&self, item: &str) -> bool {
        let is_named = |path: &Path| normalize_path(Path::new(item)) == normalize_path(path);
        item == ALL || self.open.iter().any(|dir| is_named(dir.path())) || self.failed.iter().any(|path| is_named(path))
    }

    fn healthy(&self) -> impl Iterator<Item = (usize, &Arc<LogDir>)> {
        self.open.iter().enumerate().filter(|(_, dir)| !dir.health().is_poisoned())
    }

    /// Returns the index in [`Self::open`] of the healthy directory with this id.
    pub fn with_id(&self, id: Uuid) -> Option<usize> {
        self.healthy().find(|(_, dir)| dir.directory_id() == id).map(|(dir_index, _)| dir_index)
    }

    /// Locks and returns the map of replica locations.
    pub fn locations(&self) -> MutexGuard<'_, HashMap<ReplicaName, LogLocation>> {
        self.locations.lock()
    }

    /// Returns the directory that holds a replica's log.
    pub fn of(&self, topic: &str, partition: i32) -> Option<&Arc<LogDir>> {
        let location = self.locations().get(&(topic.into(), partition)).copied()?;
        self.open().get(location.dir_index)
    }

    /// Counts the logs in each directory.
    pub fn log_counts(&self) -> Vec<usize> {
        if self.open().len() == 1 {
            return vec![self.locations().len()];
        }
        let mut counts = vec![0; self.open().len()];
        self.locations().values().for_each(|location| counts[location.dir_index] += 1);
        counts
    }

    /// Selects a healthy directory for a new replica, avoiding stalled and cordoned ones if possible. The lowest disk
    /// usage, in steps of 10%, wins. Ties go to the fewest replicas in `counts`, because new replicas are empty and
    /// would otherwise all land in one directory.
    pub fn select_for_new_replica(&self, counts: &[usize]) -> usize {
        let rank = |(dir_index, dir): &(usize, &Arc<LogDir>)| {
            (
                dir.health().stall().is_suspended(),
                self.is_cordoned(dir.path()),
                filled_tenths(dir),
                counts.get(*dir_index).copied(),
            )
        };
        self.healthy().min_by_key(rank).map_or(0, |(dir_index, _)| dir_index)
    }
}

/// Multiplier for `num.recovery.threads.per.data.dir`, since recovery threads mostly wait for I/O.
const RECOVERY_THREAD_MULTIPLIER: usize = 8;
/// Maximum recovery threads per directory.
const MAX_RECOVERY_THREADS: usize = 512;

/// Returns `num.recovery.threads.per.data.dir` within its limit.
pub fn recovery_threads_in_use(config: &BrokerConfig) -> usize {
    config.log.recovery_threads.clamp(1, MAX_RECOVERY_THREADS / RECOVERY_THREAD_MULTIPLIER)
}

/// Returns the number of threads that open a directory's logs at startup. With inline offload, the caller opens them
/// sequentially.
pub fn recovery_thread_count(config: &BrokerConfig, offload: Offload) -> usize {
    match offload {
        Offload::Threads => recovery_threads_in_use(config) * RECOVERY_THREAD_MULTIPLIER,
        Offload::Inline => 1,
    }
}

/// Returns the normalized absolute path.
pub fn normalize_path(path: &Path) -> PathBuf {
    std::path::absolute(path).map_or_else(|_| path.to_owned(), |path| path.components().collect())
}

/// Returns a directory's disk usage in tenths. Unknown usage counts as empty.
fn filled_tenths(dir: &LogDir) -> u64 {
    if dir.health().stall().is_stalled() {
        return 10;
    }
    let Ok(space) = dir.disk().space(dir.path()) else { return 0 };
    let used = u128::from(space.total.saturating_sub(space.available));
    u64::try_from(used * 10 / u128::from(space.total.max(1))).unwrap_or(10)
}
