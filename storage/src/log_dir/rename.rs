//! Gives logs another topic name.
//!
//! The journal and the checkpoint files know logs by name. After a crash at any point, each log is whole under one of
//! its two names, has its log start offset, and does not count as vanished under the other name:
//!
//! 1. The log is closed, so that it needs nothing from the journal.
//! 2. Both names get its start and cleaner offsets, and neither has its recovery point or high watermark.
//! 3. The folder is renamed.
//! 4. The name that the folder now has gets all checkpoints.

use std::io;

use super::{LogDir, logs::offsets_of};
use crate::io::parallel;
use crate::layout::names::partition_dir;

impl LogDir {
    /// Closes logs and renames them durably; [`LogDir::open_logs`] opens them again. Calls `renamed` for each partition
    /// that has the new name, even if the call then fails. It may be repeated for the others. Blocks.
    pub fn rename_logs(
        &self,
        (from, to): (&str, &str),
        partitions: &[i32],
        now_ms: i64,
        mut renamed: impl FnMut(i32),
    ) -> io::Result<()> {
        let names = |topic| partitions.iter().map(|partition| partition_dir(topic, *partition)).collect::<Vec<_>>();
        let sources = names(from);
        let targets = names(to);
        if self.health.is_poisoned() {
            return Err(io::Error::other("the log directory is offline"));
        }
        for (source, target) in sources.iter().zip(&targets) {
            if !self.disk.exists(&self.path.join(source))? {
                return Err(io::Error::new(io::ErrorKind::NotFound, format!("folder {source} is missing")));
            }
            if self.disk.exists(&self.path.join(target))? {
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("folder {target} exists")));
            }
        }
        let closed =
            parallel::map(self.recovery_threads(), sources.iter().collect(), |name| self.close_log(name, now_ms));
        closed.into_iter().collect::<io::Result<()>>()?;
        self.forget_predecessors(&targets)?;
        let (entries, mut result) = self.checkpoints.begin_rename(&sources, &targets);
        let mut count = 0;
        while result.is_ok() && count < partitions.len() {
            result = self.rename_folder(&sources[count], &targets[count]);
            count += usize::from(result.is_ok());
        }
        let synced = self.sync_entries();
        for (at, entries) in entries.into_iter().enumerate() {
            let (name, unused) = if at < count { (&targets[at], &sources[at]) } else { (&sources[at], &targets[at]) };
            self.checkpoints.forget(unused);
            self.checkpoints.finish_rename(name, entries);
        }
        partitions[..count].iter().for_each(|partition| renamed(*partition));
        result.and(synced).and_then(|()| self.checkpoints.write())
    }

    /// If the folder of a log had vanished before it could be renamed, makes the log under the new name report the loss.
    pub fn rename_vanished(&self, (from, to): (&str, &str), partition: i32) {
        self.checkpoints.copy_vanished(&partition_dir(from, partition), &partition_dir(to, partition));
    }

    fn close_log(&self, name: &str, now_ms: i64) -> io::Result<()> {
        let Some(log) = self.logs.lock().get(name).cloned() else { return Ok(()) };
        let end = log.close(now_ms).map_err(io::Error::other)?;
        self.logs.lock().remove(name);
        self.checkpoints.insert(name, offsets_of(&log, end));
        log.abandon();
        Ok(())
    }

    fn rename_folder(&self, source: &str, target: &str) -> io::Result<()> {
        self.disk.rename(&self.path.join(source), &self.path.join(target))?;
        if let Some(journal) = self.commit.journal() {
            // The replay at start-up synced another log of this name.
            journal.take_synced(target);
        }
        let mut unopened = self.unopened.lock();
        if unopened.remove(source) {
            unopened.insert(target.to_owned());
        }
        Ok(())
    }
}
