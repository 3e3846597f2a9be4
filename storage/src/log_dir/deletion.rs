//! Log deletion. A deleted log's directory is renamed immediately, and removed once readers have had time to finish.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    path::{Path, PathBuf},
};

use goatq_protocol::Uuid;

use super::{LogDir, LogDirError, Step};
use crate::layout::names::{deleted_dir, is_deleted_dir, partition_dir};
use crate::{config::max_removals_per_round, io::is_resource_exhausted};

/// A deleted log whose files have not been removed yet.
#[derive(Debug)]
pub(super) struct DeletedLog {
    path: PathBuf,
    remove_at_ms: i64,
}

/// Returns the logs that earlier processes deleted but did not remove.
pub(super) fn pending_at_startup(dir: &Path, directories: &BTreeSet<String>) -> VecDeque<DeletedLog> {
    let deleted = directories.iter().filter(|name| is_deleted_dir(name));
    deleted.map(|name| DeletedLog { path: dir.join(name), remove_at_ms: i64::MIN }).collect()
}

impl LogDir {
    /// Deletes logs, whether open or not. Their directories are renamed durably, and [`LogDir::maintain`] removes them
    /// after `file.delete.delay.ms`. Readers that hold their files are unaffected. `unique` generates random IDs.
    /// Missing partitions are skipped. Blocks.
    pub fn delete_logs(
        &self,
        partitions: &[(&str, i32)],
        now_ms: i64,
        mut unique: impl FnMut() -> Uuid,
    ) -> Result<(), LogDirError> {
        let step = Step(&self.path);
        let names: Vec<String> = partitions.iter().map(|(topic, partition)| partition_dir(topic, *partition)).collect();
        let delays = names.iter().map(|name| self.abandon(name)).collect::<Vec<_>>();
        // Remove the checkpoint entries first, or the next startup would report the logs as lost. Continue if the disk
        // is full, since deleting frees space.
        match self.checkpoints.remove_durably(&names) {
            Err(error) if !is_resource_exhausted(&error) => {
                step.run("removing deleted logs from the checkpoint files", Err(error))?
            }
            _ => {}
        }
        for (name, delay) in names.into_iter().zip(delays) {
            let target = self.path.join(deleted_dir(&name, unique()));
            match self.disk.rename(&self.path.join(&name), &target) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                renamed => step.run("renaming a deleted log", renamed)?,
            }
            self.unopened.lock().remove(&name);
            let remove_at_ms = now_ms.saturating_add(delay);
            self.pending_deletions.lock().push_back(DeletedLog { path: target, remove_at_ms });
        }
        step.run("syncing the directory", self.sync_entries())
    }

    /// Closes a log that is to be deleted, if it is open. How long its files stay, in ms.
    pub(super) fn abandon(&self, name: &str) -> i64 {
        let Some(log) = self.logs.lock().remove(name) else { return 0 };
        log.abandon();
        log.config().file_delete_delay_ms
    }

    /// Removes some of the deleted logs that are due, or all of them if disk space is low.
    pub(super) fn purge_deleted_logs(&self, now_ms: i64) -> io::Result<()> {
        let is_due = |deleted: &DeletedLog| deleted.remove_at_ms <= now_ms;
        let due = self.pending_deletions.lock().iter().filter(|deleted| is_due(deleted)).count();
        let limit = if self.health.has_space() { max_removals_per_round(due) } else { due };
        let mut outcome = Ok(());
        for _ in 0..limit.min(due) {
            let next = {
                let mut deleted = self.pending_deletions.lock();
                deleted.iter().position(is_due).and_then(|index| deleted.remove(index))
            };
            let Some(deleted) = next else { break };
            match self.disk.remove_dir_all(&deleted.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    // Requeue at the back, so that one failing removal does not block the others.
                    self.pending_deletions.lock().push_back(deleted);
                    outcome = Err(error);
                }
                _ => {}
            }
        }
        outcome
    }
}
