//! Logs that are deleted: their directories get another name at once, and go when readers had time to finish.

use std::{
    collections::{BTreeSet, VecDeque},
    io,
    path::{Path, PathBuf},
};

use goatq_protocol::Uuid;

use super::{
    LogDir, LogDirError, Step,
    names::{deleted_dir, is_deleted_dir, partition_dir},
};
use crate::{config::removals_of_a_round, io::is_refusal};

/// A deleted log whose files are still there.
#[derive(Debug)]
pub(super) struct Doomed {
    path: PathBuf,
    remove_at_ms: i64,
}

/// What earlier processes deleted but did not remove.
pub(super) fn doomed_at_start(dir: &Path, directories: &BTreeSet<String>) -> VecDeque<Doomed> {
    let doomed = directories.iter().filter(|name| is_deleted_dir(name));
    doomed.map(|name| Doomed { path: dir.join(name), remove_at_ms: i64::MIN }).collect()
}

impl LogDir {
    /// Deletes logs, open or not: their directories are renamed, durably, and removed `file.delete.delay.ms` later by
    /// [`LogDir::maintain`]. Readers that hold their files are not disturbed. `unique` gives random ids. Partitions that are not
    /// there are passed over. Blocks.
    pub fn delete_logs(
        &self,
        partitions: &[(&str, i32)],
        now_ms: i64,
        mut unique: impl FnMut() -> Uuid,
    ) -> Result<(), LogDirError> {
        let step = Step(&self.path);
        let names: Vec<String> = partitions.iter().map(|(topic, partition)| partition_dir(topic, *partition)).collect();
        let delays = names.iter().map(|name| self.abandon(name)).collect::<Vec<_>>();
        // A directory that is gone while it is remembered has vanished. Without room it goes all the same: that makes some.
        match self.checkpoints.make_unknown(&names) {
            Err(error) if !is_refusal(&error) => step.run("forgetting deleted logs", Err(error))?,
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
            self.doomed.lock().push_back(Doomed { path: target, remove_at_ms });
        }
        step.run("syncing its names", self.sync_names())
    }

    /// Closes a log that is to be deleted, if it is open. How long its files stay, in ms.
    fn abandon(&self, name: &str) -> i64 {
        let Some(log) = self.logs.lock().remove(name) else { return 0 };
        log.abandon();
        log.config().file_delete_delay_ms
    }

    /// A share of what is due; all of it where room is short.
    pub(super) fn remove_doomed(&self, now_ms: i64) -> io::Result<()> {
        let is_due = |doomed: &Doomed| doomed.remove_at_ms <= now_ms;
        let due = self.doomed.lock().iter().filter(|doomed| is_due(doomed)).count();
        let share = if self.health.has_room() { removals_of_a_round(due) } else { due };
        let mut outcome = Ok(());
        for _ in 0..share.min(due) {
            let next = {
                let mut doomed = self.doomed.lock();
                doomed.iter().position(is_due).and_then(|index| doomed.remove(index))
            };
            let Some(doomed) = next else { break };
            match self.disk.remove_dir_all(&doomed.path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    // Behind the others: one that cannot go does not keep them.
                    self.doomed.lock().push_back(doomed);
                    outcome = Err(error);
                }
                _ => {}
            }
        }
        outcome
    }
}
