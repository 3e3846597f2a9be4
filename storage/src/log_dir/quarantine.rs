//! Quarantine: logs that the broker must neither serve nor delete.
//!
//! A quarantined log is renamed to `<topic>-<partition>.<id>-stray`, as in Kafka. Its files are not changed, and no
//! release of goatQ deletes such a folder.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
};

use goatq_protocol::Uuid;

use super::LogDir;
use crate::layout::names::{parse_future_dir, parse_stray_dir, partition_dir, stray_dir};
use crate::layout::partition_metadata;
use crate::{
    io::{Disk, read_small_file},
    log::{Loss, awaits_operator},
};

/// A log's folder in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFolder {
    /// Where it is.
    pub path: PathBuf,
    /// The topic name. The folder name of a quarantined log may hold only its beginning.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The id in `partition.metadata`; `None` if that is missing or unreadable.
    pub topic_id: Option<Uuid>,
    /// Whether it is the incomplete copy of a move between log directories.
    pub is_future: bool,
}

impl LogFolder {
    fn read(disk: &dyn Disk, path: PathBuf, (topic, partition): (&str, i32), is_future: bool) -> Self {
        let content = read_small_file(disk, &path.join(partition_metadata::FILE_NAME), partition_metadata::MAX_LEN);
        let topic_id = content.ok().and_then(|content| partition_metadata::parse(&content).ok());
        Self { path, topic: topic.to_owned(), partition, topic_id, is_future }
    }
}

/// The logs that earlier processes quarantined.
pub(super) fn find(disk: &dyn Disk, dir: &Path, directories: &BTreeSet<String>) -> Vec<LogFolder> {
    let read = |name: &String| {
        parse_stray_dir(name).map(|(log, is_future)| LogFolder::read(disk, dir.join(name), log, is_future))
    };
    directories.iter().filter_map(read).collect()
}

impl LogDir {
    /// The quarantined logs, without those that an operator has removed since. Blocks.
    pub fn quarantined(&self) -> Vec<LogFolder> {
        let mut quarantined = self.quarantined.lock();
        quarantined.retain(|folder| self.disk.exists(&folder.path).unwrap_or(true));
        quarantined.clone()
    }

    /// The folder that has a partition's name now, if any. Blocks.
    pub fn folder(&self, topic: &str, partition: i32) -> Option<LogFolder> {
        let path = self.path.join(partition_dir(topic, partition));
        self.disk.exists(&path).ok()?.then(|| LogFolder::read(&*self.disk, path, (topic, partition), false))
    }

    /// The folders of unfinished moves into this directory. Blocks.
    pub fn future_folders(&self) -> io::Result<Vec<LogFolder>> {
        let entries = self.disk.list(&self.path)?.into_iter().filter(|entry| entry.is_dir);
        let read = |name: &str| Some(LogFolder::read(&*self.disk, self.path.join(name), parse_future_dir(name)?, true));
        Ok(entries.filter_map(|entry| read(&entry.name)).collect())
    }

    /// Quarantines a folder durably, closing its log if that is open, and returns the new path. `unique` is a random
    /// id.
    ///
    /// `displaced` says that the folder may have taken the place of a log that belongs here. The checkpoints of that
    /// name then stay, so that the next log of the name reports the records it lacks. Blocks.
    pub fn quarantine(&self, folder: &LogFolder, displaced: bool, unique: Uuid, now_ms: i64) -> io::Result<PathBuf> {
        let name = partition_dir(&folder.topic, folder.partition);
        if !folder.is_future {
            let open = self.logs.lock().remove(&name);
            if let Some(log) = open {
                // The journal finds logs by name: records that only it holds must reach the segments first.
                let closed = log.close(now_ms);
                log.abandon();
                closed.map_err(io::Error::other)?;
            }
            match displaced {
                true => self.checkpoints.mark_vanished(&name),
                false => self.forget_predecessors(std::slice::from_ref(&name))?,
            }
        }
        let path = self.path.join(stray_dir(&folder.topic, folder.partition, unique, folder.is_future));
        self.disk.rename(&folder.path, &path)?;
        if !folder.is_future {
            self.unopened.lock().remove(&name);
        }
        self.quarantined.lock().push(LogFolder { path: path.clone(), ..folder.clone() });
        self.sync_entries().map(|()| path)
    }

    /// Call it before deleting the log of a replica that has moved. If its folder has set-aside records or loss reports,
    /// this quarantines the folder and removes only the log's own files. Blocks.
    pub fn keep_set_aside(&self, topic: &str, partition: i32, unique: impl FnOnce() -> Uuid) -> io::Result<()> {
        let name = partition_dir(topic, partition);
        let path = self.path.join(&name);
        if !self.disk.exists(&path)? || !self.disk.list(&path)?.iter().any(|entry| awaits_operator(&entry.name)) {
            return Ok(());
        }
        self.abandon(&name);
        // Without a topic id, the folder is never restored as a log.
        let folder = LogFolder { path, topic: topic.to_owned(), partition, topic_id: None, is_future: false };
        let kept = self.quarantine(&folder, false, unique(), 0)?;
        tracing::warn!(dir = %kept.display(), "a replica has moved away and left records that were set aside, or a report of a loss; examine the folder, and then delete it");
        let metadata = kept.join(partition_metadata::FILE_NAME);
        if self.disk.exists(&metadata)? {
            self.disk.remove_file(&metadata)?;
            self.disk.sync_dir(&kept)?;
        }
        for entry in self.disk.list(&kept)?.iter().filter(|entry| !entry.is_dir && !awaits_operator(&entry.name)) {
            self.disk.remove_file(&kept.join(&entry.name))?;
        }
        self.disk.sync_dir(&kept)
    }

    /// Returns false if no folder is quarantined. Waits for no disk.
    pub fn may_have_quarantined(&self) -> bool {
        self.quarantined.try_lock().is_none_or(|folders| !folders.is_empty())
    }

    /// Returns the quarantined folders that have set-aside records or loss reports. Blocks.
    pub fn left_behind(&self) -> Vec<PathBuf> {
        let has_any =
            |path: &PathBuf| self.disk.list(path).is_ok_and(|all| all.iter().any(|it| awaits_operator(&it.name)));
        self.quarantined().into_iter().map(|folder| folder.path).filter(has_any).collect()
    }

    /// Gives a quarantined log its name back, durably; [`LogDir::open_logs`] then recovers it.
    ///
    /// The log may be an old copy, so it reports a [`Loss`] when it is opened: a certain one if it ends before
    /// `committed` or before this directory's checkpoints. Blocks.
    pub fn restore(&self, folder: &LogFolder, topic: &str, committed: Option<i64>) -> io::Result<()> {
        let name = partition_dir(topic, folder.partition);
        let path = self.path.join(&name);
        if self.disk.exists(&path)? {
            return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{} exists", path.display())));
        }
        Loss { until: self.checkpoints.vanished(&name).max(committed) }.write(&*self.disk, &folder.path)?;
        self.forget_predecessors(std::slice::from_ref(&name))?;
        self.disk.rename(&folder.path, &path)?;
        self.checkpoints.mark_recovery_point_lost(&name);
        self.quarantined.lock().retain(|other| other.path != folder.path);
        self.sync_entries()
    }
}
