//! Read-only checks of all directories. They run before any directory is opened, so a refused start changes no byte.
//!
//! A data directory that cannot be read is skipped here; opening it decides whether the node runs without it.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use goatq_config::BrokerConfig;
use goatq_controller::raft::quorum_state::FILE_NAME as QUORUM_STATE;
use goatq_metadata::topic_name::METADATA_TOPIC;
use goatq_storage::io::{Disk, Entry};
use goatq_storage::log_dir::{CLUSTER_METADATA_DIR, LogDir, LogDirError, parse_partition_dir};

use super::error::StartError;
use super::format_marker;
use super::storage::{configured_or_known_cluster, is_disk_failure, paths};

/// Every directory that a goatQ node has used holds a file with this prefix.
const OWN_FILE_PREFIX: &str = ".goatq-";
/// Says that the directory has held a metadata log.
const METADATA_MARKER: &str = ".goatq-metadata";

/// What a directory holds.
struct Contents {
    path: PathBuf,
    entries: Vec<Entry>,
    metadata_files: Vec<Entry>,
}

impl Contents {
    fn read(disk: &dyn Disk, path: &Path) -> Result<Self, LogDirError> {
        let list = |dir: &Path| match disk.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            listed => listed.map_err(|source| LogDirError::Io { path: path.to_owned(), what: "listing", source }),
        };
        Ok(Self {
            path: path.to_owned(),
            entries: list(path)?,
            metadata_files: list(&path.join(CLUSTER_METADATA_DIR))?,
        })
    }

    fn has_partitions(&self) -> bool {
        let mut folders = self.entries.iter().filter(|entry| entry.is_dir && entry.name != CLUSTER_METADATA_DIR);
        folders.any(|folder| parse_partition_dir(&folder.name).is_some())
    }

    fn has_metadata_log(&self) -> bool {
        self.metadata_files.iter().any(|file| file.name == QUORUM_STATE)
    }

    /// goatQ writes its quorum state before any segment or snapshot.
    fn has_foreign_metadata_log(&self) -> bool {
        let is_data = |file: &Entry| file.name.ends_with(".log") || file.name.ends_with(".checkpoint");
        !self.has_metadata_log() && self.metadata_files.iter().any(is_data)
    }

    fn has_entry(&self, matches: impl Fn(&str) -> bool) -> bool {
        self.entries.iter().any(|entry| matches(&entry.name))
    }
}

/// Checks that the configured directories belong to this node and fit together. Blocks.
pub(super) fn check(disk: &dyn Disk, config: &BrokerConfig) -> Result<(), StartError> {
    check_directories(disk, config, false)
}

/// Like [`check`], but the node may be running.
pub(super) fn check_for_restart(disk: &dyn Disk, config: &BrokerConfig) -> Result<(), StartError> {
    check_directories(disk, config, true)
}

fn check_directories(disk: &dyn Disk, config: &BrokerConfig, may_be_running: bool) -> Result<(), StartError> {
    let check_directory = if may_be_running { LogDir::check_for_restart } else { LogDir::check };
    check_not_kafkas(disk, config).map_err(refusal)?;
    // Without a known cluster id no directory has one to compare.
    let cluster_id = configured_or_known_cluster(disk, config)?.unwrap_or_default();
    let mut all = Vec::new();
    let mut ids = BTreeMap::new();
    for path in paths(config) {
        let checked = check_directory(disk, &path, &cluster_id, config.identity.node_id);
        let (directory_id, contents) = match checked.and_then(|id| Ok((id, Contents::read(disk, &path)?))) {
            Err(error) if path != config.log.metadata_dir && is_disk_failure(&error) => continue,
            checked => checked?,
        };
        if let Some(other) = directory_id.and_then(|id| ids.insert(id, path.clone())) {
            let reason = format!(
                "{} has the same directory.id, so one is a copy of the other. Remove the copy from the configuration",
                other.display()
            );
            return Err(LogDirError::UnusableIdentity { path, reason }.into());
        }
        format_marker::check(disk, &path).map_err(refusal)?;
        all.push(contents);
    }
    check_metadata_log(config, &all).map_err(refusal)?;
    all.iter().try_for_each(check_dot_files).map_err(refusal)
}

/// Refuses a copy without dot files. A start would give the offsets of the journal's records to new ones.
fn check_dot_files(dir: &Contents) -> Result<(), String> {
    if !dir.has_partitions() || dir.has_entry(|name| name == ".lock" || name.starts_with(OWN_FILE_PREFIX)) {
        return Ok(());
    }
    Err(format!(
        "{0} has partitions but none of its dot files, as after `cp -a old/* new/`. The newest records may be only in \
         .goatq-journal*. Copy the whole directory, as with `cp -a old/. new/`. If those files are gone for good, run \
         `touch {0}/.goatq-lives` to start without them",
        dir.path.display()
    ))
}

fn refusal(reason: String) -> StartError {
    goatq_controller::service::StartError::Storage(reason).into()
}

/// Checks that no directory is Kafka's. This comes first, because the ids in such a directory may mismatch as well.
fn check_not_kafkas(disk: &dyn Disk, config: &BrokerConfig) -> Result<(), String> {
    let all: Vec<_> = paths(config).iter().filter_map(|path| Contents::read(disk, path).ok()).collect();
    let configured = all.iter().find(|dir| dir.path == config.log.metadata_dir);
    if configured.is_none_or(|dir| dir.has_metadata_log() || dir.has_entry(|name| name == METADATA_MARKER)) {
        return Ok(());
    }
    let is_used = all.iter().any(|dir| dir.has_entry(|name| name.starts_with(OWN_FILE_PREFIX)));
    match all.iter().find(|dir| dir.has_foreign_metadata_log() || (!is_used && dir.has_partitions())) {
        Some(dir) => Err(format!(
            "{} looks like a data directory of Apache Kafka, whose metadata goatQ cannot read. Nothing in it was changed. \
             Start goatQ on empty directories, and copy the running Kafka cluster with `goatq mirror`, which keeps \
             offsets: see docs/start/migration.md",
            dir.path.display()
        )),
        None => Ok(()),
    }
}

/// Checks that the node may begin with an empty metadata log, if it has none.
fn check_metadata_log(config: &BrokerConfig, all: &[Contents]) -> Result<(), String> {
    let configured = all.iter().find(|dir| dir.path == config.log.metadata_dir);
    let Some(configured) = configured.filter(|dir| !dir.has_metadata_log()) else { return Ok(()) };
    let metadata_dir = configured.path.display();
    if configured.has_entry(|name| name == METADATA_MARKER) {
        // The controller restores the folder from what is left of it, or from the other voters.
        let has_remains = configured.has_entry(|name| name.starts_with(METADATA_TOPIC));
        if has_remains || !config.quorum.is_sole_voter(config.identity.node_id) {
            return Ok(());
        }
        return Err(format!(
            "{metadata_dir}/{CLUSTER_METADATA_DIR} is gone, and no other voter is configured to supply it. Put it back. \
             If the cluster has other voters, name them in controller.quorum.bootstrap.servers instead"
        ));
    }
    if let Some(dir) = all.iter().find(|dir| config.quorum.is_controller && dir.has_metadata_log()) {
        return Err(format!(
            "this node's metadata log is in {0}, not in {metadata_dir}: metadata.log.dir or the order of log.dirs has \
             changed. Set metadata.log.dir={0}",
            dir.path.display()
        ));
    }
    match all.iter().find(|dir| dir.has_partitions()) {
        Some(dir) if config.quorum.is_sole_voter(config.identity.node_id) => Err(format!(
            "{} holds partitions, but {metadata_dir} has no metadata log and no other voter is configured to supply \
             it. Set metadata.log.dir to the directory that holds {CLUSTER_METADATA_DIR}, mount or restore that \
             directory, or choose empty log.dirs for a new cluster",
            dir.path.display()
        )),
        _ => Ok(()),
    }
}
