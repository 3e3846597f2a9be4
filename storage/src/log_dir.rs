//! A log directory: the partition logs on one disk, with their lock, identity, health and checkpoints.
//!
//! ```text
//! <dir>/.lock                               held while a process uses the directory
//! <dir>/meta.properties                     cluster, node and directory id
//! <dir>/.kafka_cleanshutdown                the last process shut down cleanly
//! <dir>/.goatq-poisoned                     a write or sync failed; the directory must not be used
//! <dir>/.goatq-lives                        incarnation IDs of the processes that used it
//! <dir>/.goatq-journal, .goatq-journal-<n>  the journal of recent appends
//! <dir>/.goatq-external-journal             where the journal is, if it is on another disk
//! <dir>/recovery-point-offset-checkpoint    where crash recovery starts
//! <dir>/log-start-offset-checkpoint, cleaner-offset-checkpoint
//! <dir>/replication-offset-checkpoint       high watermarks
//! <dir>/<topic>-<partition>/                a log
//! <dir>/<topic>-<partition>.<id>-delete/    a deleted log, pending removal
//! <dir>/<topic>-<partition>.<id>-future/    a copy of a log that is being moved here
//! <dir>/<topic>-<partition>.<id>-stray/     a quarantined log
//! ```
//!
//! All files have Kafka's names and formats, except `.goatq-*` and the metadata log.
//!
//! | calls | where they may run |
//! |---|---|
//! | [`LogDir::run`] | as one task per directory |
//! | [`LogDir::open`], [`LogDir::open_logs`], [`LogDir::delete_logs`], [`LogDir::maintain`], [`LogDir::close_clean`] | on a thread that may block |

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};

use goatq_protocol::Uuid;
use parking_lot::Mutex;

use crate::cache::spares::remove_leftovers;
use crate::commit::group_commit::{GroupCommit, Pacing};
use crate::commit::journal::{Journal, JournalLimits, Startup};
use crate::config::{CacheLimits, MAX_UNCHECKPOINTED_BYTES};
use crate::io::{
    Disk, Entry, FileLock, create_dir_durably, is_resource_exhausted, parallel, read_small_file, replace_file,
};
use crate::log::{Log, LogResources, Loss};

mod backlog;
mod clean_shutdown;
mod deletion;
pub(crate) mod error;
pub(crate) mod future;
mod incarnations;
mod journal_options;
mod logs;
mod meta_properties;
mod offset_checkpoint;
mod quarantine;
mod rename;
mod restore;
#[cfg(test)]
mod tests;

use crate::health::{DirHealth, POISON_MARKER, Reserve};
pub use crate::layout::names::{CLUSTER_METADATA_DIR, parse_partition_dir, partition_dir};
pub use error::LogDirError;
pub use future::FutureLog;
pub use journal_options::JournalOptions;
pub use logs::{FailedLogs, LogRequest, MaintenanceError, OpenLogError};
pub use meta_properties::MetaProperties;
use offset_checkpoint::OffsetCheckpoints;
pub use quarantine::LogFolder;

/// The folder of a log directory that holds the default object store of tiered storage.
pub const OBJECT_STORE_DIR: &str = "remote-storage";

const LOCK_FILE: &str = ".lock";

/// The configuration of a log directory.
#[derive(Clone, Debug)]
pub struct LogDirConfig {
    /// The node's cluster ID. It is written to a new directory and checked against an existing one.
    pub cluster_id: String,
    /// `node.id`, written and checked in the same way.
    pub node_id: i32,
    /// The ID to assign if the directory has none yet. Must be random and not reserved.
    pub fresh_directory_id: Uuid,
    /// Disk space that client data may not use.
    pub reserve: Reserve,
    /// Limits of the caches that the logs share.
    pub caches: CacheLimits,
    /// Threads that recover logs at start-up (`num.recovery.threads.per.data.dir`).
    pub recovery_threads: usize,
    /// Limits of the journal.
    pub journal: JournalLimits,
    /// The operator's settings for the journal. They replace the number of slots in `journal`.
    pub journal_options: Option<JournalOptions>,
}

/// A partition directory found at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundPartition {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: i32,
    /// The topic ID, or `None` if `partition.metadata` is missing or unreadable.
    pub topic_id: Option<Uuid>,
}

/// How the last process that used a directory shut down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastShutdown {
    /// A clean shutdown, with the broker epoch it recorded (KIP-966), if any.
    Clean {
        /// The broker epoch at shutdown.
        broker_epoch: Option<i64>,
    },
    /// An unclean shutdown, or the directory is new.
    Unclean,
}

/// An open log directory; see the module documentation. Dropping it only releases the lock, as a crash would.
#[derive(Debug)]
pub struct LogDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    _lock: Box<dyn FileLock>,
    directory_id: Uuid,
    identity: MetaProperties,
    /// Counts the maintenance rounds.
    rounds: AtomicU64,
    is_new: bool,
    incarnations: Vec<Uuid>,
    last_shutdown: LastShutdown,
    found: Vec<FoundPartition>,
    found_futures: Vec<(String, i32)>,
    quarantined: Mutex<Vec<LogFolder>>,
    health: Arc<DirHealth>,
    commit: GroupCommit,
    resources: Arc<LogResources>,
    checkpoints: Arc<OffsetCheckpoints>,
    recovery_threads: Mutex<usize>,
    /// [`MAX_UNCHECKPOINTED_BYTES`]; tests lower it.
    max_uncheckpointed_bytes: u64,
    logs: Mutex<BTreeMap<String, Arc<Log>>>,
    /// Logs found at startup that have been neither opened nor deleted since.
    unopened: Mutex<BTreeSet<String>>,
    /// Hashes of the names that logs have had since startup, at most 65,536. The journal has entries of no other name.
    used_names: Mutex<BTreeSet<u32>>,
    pending_deletions: Mutex<VecDeque<deletion::DeletedLog>>,
    /// The directory may have unsynced entries, because file descriptors or disk space ran out.
    unsynced_entries: AtomicBool,
    /// Held by one maintenance run at a time.
    maintenance: Mutex<()>,
}

/// Adds the directory and the failed operation to I/O errors.
struct Step<'a>(&'a Path);

impl Step<'_> {
    fn run<T>(&self, what: &'static str, result: io::Result<T>) -> Result<T, LogDirError> {
        result.map_err(|source| LogDirError::Io { path: self.0.to_owned(), what, source })
    }
}

impl LogDir {
    /// Reads a directory's `meta.properties` without opening the directory, to choose the cluster ID. Returns `None` if
    /// the file does not exist yet.
    pub fn identity(disk: &dyn Disk, path: &Path) -> Result<Option<MetaProperties>, LogDirError> {
        match read_small_file(disk, &path.join(meta_properties::FILE_NAME), meta_properties::MAX_LEN) {
            Ok(content) => MetaProperties::parse(&content)
                .map(Some)
                .map_err(|reason| LogDirError::UnusableIdentity { path: path.to_owned(), reason }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) if is_resource_exhausted(&error) || error.kind() == io::ErrorKind::PermissionDenied => {
                Step(path).run("reading meta.properties", Err(error))
            }
            Err(error) => {
                let error = io::Error::new(error.kind(), format!("{error}. {}", error::IDENTITY_REMEDY));
                Step(path).run("reading meta.properties", Err(error))
            }
        }
    }

    /// Runs the checks of [`LogDir::open`] without creating or changing anything. Returns the directory id, if it has
    /// one.
    pub fn check(disk: &dyn Disk, path: &Path, cluster_id: &str, node_id: i32) -> Result<Option<Uuid>, LogDirError> {
        let entries = match disk.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            entries => Step(path).run("listing", entries)?,
        };
        if entries.iter().any(|entry| entry.name == LOCK_FILE) {
            drop(lock(disk, path)?);
        }
        check_not_poisoned(disk, path)?;
        let is_empty = !entries.iter().any(|entry| entry.is_dir && parse_partition_dir(&entry.name).is_some());
        check_identity(disk, path, (cluster_id, node_id), is_empty)
    }

    /// Like [`LogDir::check`], but also accepts a directory that this node is running on.
    pub fn check_for_restart(
        disk: &dyn Disk,
        path: &Path,
        cluster_id: &str,
        node_id: i32,
    ) -> Result<Option<Uuid>, LogDirError> {
        match Self::check(disk, path, cluster_id, node_id) {
            Err(LogDirError::Locked { .. }) => {
                check_not_poisoned(disk, path)?;
                // A running node has written its identity, unless it is just creating the directory.
                check_identity(disk, path, (cluster_id, node_id), true)
            }
            checked => checked,
        }
    }

    /// Opens a log directory, creating it if it is missing. Takes its lock, rejects it if it is marked as failed or
    /// belongs to another cluster or node, and lists its partitions. [`LogDir::open_logs`] opens the logs.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, config: LogDirConfig) -> Result<Arc<LogDir>, LogDirError> {
        let step = Step(path);
        step.run("creating the directory", create_dir_durably(&*disk, path))?;
        let lock = lock(&*disk, path)?;
        check_not_poisoned(&*disk, path)?;
        let entries = step.run("listing", disk.list(path))?;
        let (directories, files): (Vec<Entry>, Vec<Entry>) = entries.into_iter().partition(|entry| entry.is_dir);
        let lacks_dot_files = files.iter().any(|file| file.name == incarnations::FILE_NAME && file.len == 0);
        let spares = remove_leftovers(&*disk, path, files.into_iter().map(|entry| entry.name));
        step.run("removing spare segment files", spares)?;
        let directories: BTreeSet<String> = directories.into_iter().map(|entry| entry.name).collect();
        let logs: BTreeSet<String> =
            directories.iter().filter(|name| parse_partition_dir(name).is_some()).cloned().collect();
        let is_new = Self::identity(&*disk, path)?.is_none();
        let directory_id = verify_or_write_identity(&*disk, path, &config, logs.is_empty())?;
        let incarnations = step.run("reading the incarnation history", incarnations::read(&*disk, path))?;
        let was_clean =
            step.run("checking for the clean shutdown marker", disk.exists(&path.join(clean_shutdown::FILE_NAME)))?;
        let on_loss = || {
            logs.iter().filter(|name| is_partition(name)).try_for_each(|name| Loss::suspect(&*disk, &path.join(name)))
        };
        if !was_clean && lacks_dot_files {
            tracing::error!(dir = %path.display(), "possible data loss: starting without the directory's .goatq-* files, as an operator has asked; marking its replicas as incomplete");
            step.run("marking the logs as incomplete", on_loss())?;
        }
        let options = config.journal_options.as_ref();
        let limits = options.map_or(Ok(config.journal), |options| options.size(&*disk, path, config.journal));
        let link = options.and_then(|options| options.link(directory_id, config.fresh_directory_id));
        let startup = Startup { clean_shutdown: was_clean, threads: config.recovery_threads, link, on_loss: &on_loss };
        let journal = Journal::open_with(disk.clone(), path, step.run("sizing the journal", limits)?, startup);
        let (journal, _) = step.run("replaying the journal", journal)?;
        let last_shutdown = take_clean_marker(&*disk, path)?;
        let found = find_partitions(&*disk, path, &directories, config.recovery_threads);
        let futures = directories.iter().filter_map(|name| crate::layout::names::parse_future_dir(name));
        let found_futures = futures.map(|(topic, partition)| (topic.to_owned(), partition)).collect();
        let health = DirHealth::new(disk.clone(), path, config.reserve);
        step.run("checking free disk space", health.check_space())?;
        let checkpoints = OffsetCheckpoints::load(disk.clone(), path, health.clone(), &logs);
        let checkpoints = Arc::new(step.run("reading the checkpoint files", checkpoints)?);
        let unopened = logs.into_iter().filter(|name| is_partition(name)).collect();
        let pending_deletions = deletion::pending_at_startup(path, &directories);
        Ok(Arc::new(LogDir {
            resources: LogResources::new(disk.clone(), config.caches),
            path: path.to_owned(),
            _lock: lock,
            directory_id,
            identity: MetaProperties {
                cluster_id: config.cluster_id,
                node_id: config.node_id,
                directory_id: Some(directory_id),
            },
            rounds: AtomicU64::new(0),
            is_new,
            incarnations,
            last_shutdown,
            found,
            found_futures,
            quarantined: Mutex::new(quarantine::find(&*disk, path, &directories)),
            commit: GroupCommit::with_journal(health.clone(), journal),
            health,
            checkpoints,
            recovery_threads: Mutex::new(config.recovery_threads),
            max_uncheckpointed_bytes: MAX_UNCHECKPOINTED_BYTES,
            logs: Mutex::default(),
            unopened: Mutex::new(unopened),
            used_names: Mutex::default(),
            pending_deletions: Mutex::new(pending_deletions),
            unsynced_entries: AtomicBool::new(false),
            maintenance: Mutex::new(()),
            disk,
        }))
    }

    /// Returns the directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `directory.id`.
    pub fn directory_id(&self) -> Uuid {
        self.directory_id
    }

    /// Returns whether the directory was empty when it was opened.
    pub fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the incarnation IDs of the most recent earlier processes that used the directory, oldest first.
    pub fn incarnations(&self) -> &[Uuid] {
        &self.incarnations
    }

    /// Durably records this process's incarnation ID. Call it before sending the ID to any other node. Blocks.
    pub fn record_incarnation(&self, incarnation_id: Uuid) -> Result<(), LogDirError> {
        Step(&self.path).run(
            "recording the incarnation ID",
            incarnations::add(&*self.disk, &self.path, &self.incarnations, incarnation_id),
        )
    }

    /// Returns how the previous process shut down.
    pub fn last_shutdown(&self) -> LastShutdown {
        self.last_shutdown
    }

    /// The partitions that were there when it was opened, in order, the metadata log apart.
    pub fn found(&self) -> &[FoundPartition] {
        &self.found
    }

    /// Returns the health state, which determines whether the directory accepts writes.
    pub fn health(&self) -> &Arc<DirHealth> {
        &self.health
    }

    /// Returns the underlying disk.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Returns the resources that the logs share, for logs not opened through [`LogDir::open_logs`].
    pub fn resources(&self) -> &Arc<LogResources> {
        &self.resources
    }

    /// Returns the directory's group commit.
    pub fn commit(&self) -> &GroupCommit {
        &self.commit
    }

    /// Runs the group commit loop. Poll it as one task until [`LogDir::close_clean`]. Pass `()` to run commit rounds
    /// back to back.
    pub async fn run(&self, pacing: impl Pacing) {
        futures_util::future::join(self.commit.run(pacing), self.run_cache()).await;
    }

    /// Runs the part of [`LogDir::run`] that may wait for memory, until the commits end.
    pub fn run_cache(&self) -> impl Future<Output = ()> + use<> {
        let resources = self.resources.clone();
        self.commit.until_stopped(async move {
            futures_util::future::join(resources.tails.arena.supply_loop(), resources.throttled.run()).await;
        })
    }

    /// Runs the I/O scheduler until the commits end. `clock` is monotonic. Call it once.
    pub fn run_scheduler(&self, clock: Box<dyn Fn() -> Duration + Send + Sync>) -> impl Future<Output = ()> + use<> {
        self.commit.until_stopped(self.health.scheduler().run(clock))
    }

    /// Returns the bytes of bulk I/O that may be in flight now.
    pub fn bulk_io_limit(&self) -> u64 {
        self.health.scheduler().bulk_limit()
    }

    /// Returns the number of bulk operations that wait for the I/O scheduler.
    pub fn waiting_io(&self) -> u64 {
        self.health.scheduler().waiting_bulk() as u64
    }
}

/// Returns whether a directory holds a partition. The metadata log is excluded: it belongs to the controller, which may
/// open it separately.
fn is_partition(name: &str) -> bool {
    name != CLUSTER_METADATA_DIR && parse_partition_dir(name).is_some()
}

fn check_not_poisoned(disk: &dyn Disk, path: &Path) -> Result<(), LogDirError> {
    let poisoned = |reason: String| LogDirError::Poisoned { path: path.to_owned(), reason };
    match read_small_file(disk, &path.join(POISON_MARKER), 64 << 10) {
        Ok(content) => Err(poisoned(String::from_utf8_lossy(&content).trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // An unreadable marker still means that the directory has failed.
        Err(error) => Err(poisoned(error.to_string())),
    }
}

fn lock(disk: &dyn Disk, path: &Path) -> Result<Box<dyn FileLock>, LogDirError> {
    match disk.lock_file(&path.join(LOCK_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(LogDirError::Locked { path: path.to_owned() }),
        lock => Step(path).run("locking", lock),
    }
}

/// Checks that a directory is this node's or unused. Returns the directory id, if it has one.
fn check_identity(
    disk: &dyn Disk,
    path: &Path,
    (cluster_id, node_id): (&str, i32),
    is_empty: bool,
) -> Result<Option<Uuid>, LogDirError> {
    let identity = LogDir::identity(disk, path)?;
    let path = path.to_owned();
    match identity {
        Some(meta) if meta.cluster_id != cluster_id => {
            Err(LogDirError::WrongCluster { path, found: meta.cluster_id, expected: cluster_id.to_owned() })
        }
        Some(meta) if meta.node_id != node_id => {
            Err(LogDirError::WrongNode { path, found: meta.node_id, expected: node_id })
        }
        Some(meta) => Ok(meta.directory_id),
        None if is_empty => Ok(None),
        None => Err(LogDirError::NoIdentity { path }),
    }
}

/// Verifies that the directory belongs to this cluster and node, or claims it if it is new. Returns the directory ID.
fn verify_or_write_identity(
    disk: &dyn Disk,
    path: &Path,
    config: &LogDirConfig,
    is_empty: bool,
) -> Result<Uuid, LogDirError> {
    if let Some(id) = check_identity(disk, path, (&config.cluster_id, config.node_id), is_empty)? {
        return Ok(id);
    }
    let meta = MetaProperties {
        cluster_id: config.cluster_id.clone(),
        node_id: config.node_id,
        directory_id: Some(config.fresh_directory_id),
    };
    let written = replace_file(disk, &path.join(meta_properties::FILE_NAME), meta.encode().as_bytes());
    Step(path).run("writing meta.properties", written)?;
    Ok(config.fresh_directory_id)
}

/// Reads the clean shutdown marker and removes it durably, before anything is appended.
fn take_clean_marker(disk: &dyn Disk, path: &Path) -> Result<LastShutdown, LogDirError> {
    let marker = path.join(clean_shutdown::FILE_NAME);
    let content = match read_small_file(disk, &marker, clean_shutdown::MAX_LEN) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(LastShutdown::Unclean),
        // The marker counts whatever it holds.
        Err(error) if !is_resource_exhausted(&error) => Vec::new(),
        content => Step(path).run("reading the clean shutdown marker", content)?,
    };
    let taken = disk.remove_file(&marker).and_then(|()| disk.sync_dir(path));
    Step(path).run("removing the clean shutdown marker", taken)?;
    Ok(LastShutdown::Clean { broker_epoch: clean_shutdown::broker_epoch(&content) })
}

fn find_partitions(
    disk: &dyn Disk,
    path: &Path,
    directories: &BTreeSet<String>,
    threads: usize,
) -> Vec<FoundPartition> {
    let find = |name: &String| {
        let Some((topic, partition)) = parse_partition_dir(name) else {
            let known = crate::layout::names::is_deleted_dir(name)
                || crate::layout::names::parse_future_dir(name).is_some()
                || crate::layout::names::parse_stray_dir(name).is_some();
            if !known && name != "lost+found" && name != OBJECT_STORE_DIR {
                tracing::warn!(dir = %path.display(), name, "ignoring unrecognized subdirectory in log directory");
            }
            return None;
        };
        if !is_partition(name) {
            return None;
        }
        let metadata = path.join(name).join(crate::layout::partition_metadata::FILE_NAME);
        let topic_id = match read_small_file(disk, &metadata, crate::layout::partition_metadata::MAX_LEN) {
            Ok(content) => crate::layout::partition_metadata::parse(&content),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err("file not found".to_owned()),
            Err(error) => Err(error.to_string()),
        };
        if let Err(reason) = &topic_id {
            tracing::warn!(dir = %path.display(), name, reason, "cannot read partition.metadata; treating the partition's topic ID as unknown");
        }
        Some(FoundPartition { topic: topic.to_owned(), partition, topic_id: topic_id.ok() })
    };
    let found = parallel::map(threads, directories.iter().collect(), find);
    let mut found: Vec<FoundPartition> = found.into_iter().flatten().collect();
    found.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    found
}
