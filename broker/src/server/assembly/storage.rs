//! Opens the log directories: checks their identity, locks them and starts group commit.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use goatq_config::{BrokerConfig, LiveConfig};
use goatq_metadata::decide::brokers::IncarnationHistory;
use goatq_metadata::entropy::Entropy;
use goatq_storage::commit::journal::JournalLimits;
use goatq_storage::config::CacheLimits;
use goatq_storage::health::Reserve;
use goatq_storage::io::Disk;
use goatq_storage::log_dir::{JournalOptions, LastShutdown, LogDir, LogDirConfig, LogDirError};

/// The node's open log directories.
#[derive(Clone)]
pub(super) struct OpenDirs {
    /// Data directories, in `log.dirs` order.
    pub(super) data: Vec<Arc<LogDir>>,
    /// Data directories that failed to open.
    pub(super) failed: Vec<PathBuf>,
    /// The metadata log directory, which may also be a data directory.
    pub(super) metadata: Arc<LogDir>,
    /// The cluster that all of them belong to.
    pub(super) cluster_id: String,
}

impl OpenDirs {
    /// Returns all directories, without duplicates.
    pub(super) fn all(&self) -> Vec<Arc<LogDir>> {
        let mut all = self.data.clone();
        if !all.iter().any(|dir| Arc::ptr_eq(dir, &self.metadata)) {
            all.push(self.metadata.clone());
        }
        all
    }

    /// Returns the incarnation history of each data directory. New directories have none.
    pub(super) fn incarnation_histories(&self) -> Vec<IncarnationHistory> {
        let history = |dir: &Arc<LogDir>| IncarnationHistory {
            directory: dir.directory_id(),
            incarnations: dir.incarnations().to_vec(),
            ended_in_order: dir.last_shutdown() != LastShutdown::Unclean,
        };
        self.data.iter().filter(|dir| !dir.is_new()).map(history).collect()
    }
}

/// Returns the cluster id of the first directory that has one. The others are checked against it when they are opened.
fn known_cluster(disk: &dyn Disk, paths: &[PathBuf]) -> Result<Option<String>, LogDirError> {
    for path in paths {
        if let Some(identity) = LogDir::identity(disk, path)? {
            return Ok(Some(identity.cluster_id));
        }
    }
    Ok(None)
}

/// Returns the configured directories, including the metadata log directory.
pub(super) fn paths(config: &BrokerConfig) -> Vec<PathBuf> {
    let mut paths = config.log.dirs.clone();
    if !paths.contains(&config.log.metadata_dir) {
        paths.push(config.log.metadata_dir.clone());
    }
    paths
}

/// Returns the cluster id from the configuration, or else from the log directories. Blocks.
pub(super) fn configured_or_known_cluster(
    disk: &dyn Disk,
    config: &BrokerConfig,
) -> Result<Option<String>, LogDirError> {
    match &config.identity.cluster_id {
        Some(configured) => Ok(Some(configured.clone())),
        None => known_cluster(disk, &paths(config)),
    }
}

/// Opens all configured directories. A new cluster gets the configured id or a generated one. Blocks.
pub(super) fn open_dirs(
    disk: &Arc<dyn Disk>,
    live: &LiveConfig,
    recovery_thread_count: usize,
    entropy: &mut Entropy,
) -> Result<OpenDirs, LogDirError> {
    let config = &*live.current();
    let paths = paths(config);
    // Opening a directory fails if its cluster id differs from the configured one.
    let cluster_id = configured_or_known_cluster(&**disk, config)?.unwrap_or_else(|| entropy.uuid().to_string());
    let mut data = Vec::with_capacity(paths.len());
    let mut failed = Vec::new();
    let mut metadata = None;
    let mut last_error = None;
    for path in &paths {
        // Never change a directory that another process or node uses.
        if LogDir::check(&**disk, path, &cluster_id, config.identity.node_id).is_ok() {
            super::ballast::release_if_full(&**disk, path, config);
        }
        let mut dir_config = dir_config(live, &cluster_id, recovery_thread_count, entropy);
        let tail_bytes = dir_config.caches.tail_bytes;
        dir_config.journal_options = config.log.dirs.contains(path).then(|| journal_options(live));
        let opened = LogDir::open(disk.clone(), path, dir_config);
        let is_metadata = *path == config.log.metadata_dir;
        let dir = match opened {
            Ok(dir) => dir,
            Err(error) if !is_metadata && is_disk_failure(&error) => {
                tracing::error!(%error, "failed to open log directory; continuing without it, so its replicas are offline");
                failed.push(path.clone());
                last_error = Some(error);
                continue;
            }
            Err(error) => return Err(error),
        };
        dir.commit().limit_staging(tail_bytes.max(CacheLimits::default().tail_bytes.min(memory_per_dir(live) / 8)));
        super::format_marker::apply(&dir);
        if is_metadata {
            if let Err(error) = protect_secrets(&**disk, path) {
                tracing::warn!(dir = %path.display(), %error, "other local users may be able to read the secrets in the metadata log; run `chmod o-rwx` on the directory");
            }
            metadata = Some(dir.clone());
        }
        if config.log.dirs.contains(path) {
            data.push(dir);
        }
    }
    match (metadata, last_error) {
        (Some(metadata), _) if !data.is_empty() => Ok(OpenDirs { data, failed, metadata, cluster_id }),
        (_, Some(error)) => Err(error),
        (_, None) => Err(LogDirError::NoIdentity { path: config.log.metadata_dir.clone() }),
    }
}

/// Closes the metadata log, its damaged copies and the journal to other users. Releases up to 0.3 left them readable.
fn protect_secrets(disk: &dyn Disk, dir: &Path) -> std::io::Result<()> {
    let mut entries = disk.list(dir)?;
    entries.retain(|entry| ["__cluster_metadata", ".goatq-journal"].iter().any(|it| entry.name.starts_with(it)));
    entries.iter().try_for_each(|entry| disk.make_private(&dir.join(&entry.name)))
}

/// Returns whether the error is a disk failure, which a node with other directories can tolerate. Any other error needs
/// an operator.
pub(super) fn is_disk_failure(error: &LogDirError) -> bool {
    matches!(error, LogDirError::Poisoned { .. } | LogDirError::Io { .. })
}

fn journal_options(live: &LiveConfig) -> JournalOptions {
    let log = &live.current().log;
    let dir = log.journal_dir.clone().map(|dir| std::path::absolute(&dir).unwrap_or(dir));
    JournalOptions { dir, log_dirs: log.dirs.len(), bytes: log.journal_bytes }
}

fn memory_per_dir(live: &LiveConfig) -> u64 {
    live.machine().memory / live.current().log.dirs.len().max(1) as u64
}

fn dir_config(
    live: &LiveConfig,
    cluster_id: &str,
    recovery_thread_count: usize,
    entropy: &mut Entropy,
) -> LogDirConfig {
    let config = live.current();
    let caches = CacheLimits::default();
    if live.current().log.tail_cache_bytes > live.machine().memory / 2 {
        tracing::warn!(
            "log.tail.cache.bytes is over half of the memory, so a burst of writes can exhaust it; lower the setting"
        );
    }
    let tail_bytes = live.current().log.tail_cache_bytes / config.log.dirs.len().max(1) as u64;
    // Most file descriptors are reserved for connections. The directories split the remainder.
    let open_files = caches.open_files.min(config.log.open_files / config.log.dirs.len().max(1));
    let index_bytes = caches.index_bytes.min((memory_per_dir(live) / 64).try_into().unwrap_or(caches.index_bytes));
    let journal = JournalLimits::default();
    LogDirConfig {
        cluster_id: cluster_id.to_owned(),
        node_id: config.identity.node_id,
        fresh_directory_id: entropy.uuid(),
        reserve: Reserve { bytes: config.log.reserve_bytes, percent: config.log.reserve_percent },
        caches: CacheLimits { open_files: open_files.max(16), tail_bytes, index_bytes },
        recovery_threads: recovery_thread_count,
        journal: JournalLimits { files: journal.files.min(open_files.max(64) * 4), ..journal },
        journal_options: None,
    }
}
