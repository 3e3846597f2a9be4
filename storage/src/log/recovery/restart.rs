//! Makes the restart of a log at a new offset atomic. A part of the old log could pass for a replica that only lags,
//! although compaction has removed records from it that the leader still needs.
//!
//! 1. The producer snapshot of the new log appears as `<offset>.snapshot.swap`, which is empty without producers. From
//!    here on, recovery completes the restart.
//! 2. The old files are removed, the new segment is created, and the new offsets are checkpointed.
//! 3. The snapshot loses its suffix, or is removed if it is empty. Only then does the log take appends.
//!
//! Older releases delete such a file as a leftover, so it cannot outlive a rollback.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use super::start_marker;
use crate::io::{Disk, OpenMode, unless_exhausted};
use crate::log::epochs::{EPOCHS_FILE, Epochs};
use crate::log::{Checkpoints, OpenOptions, files};
use crate::segment::format::{FileKind, FileName, Suffix};

/// The restart of the log in `dir` at `offset`.
pub(in crate::log) struct Restart<'a> {
    pub(in crate::log) disk: &'a dyn Disk,
    pub(in crate::log) dir: &'a Path,
    pub(in crate::log) offset: i64,
    pub(in crate::log) has_producers: bool,
}

impl<'a> Restart<'a> {
    /// Finds an interrupted restart among a log's files, which come with their lengths.
    pub(super) fn find(disk: &'a dyn Disk, options: &'a OpenOptions, files: &[(FileName, u64)]) -> Option<Self> {
        let (name, len) =
            files.iter().find(|(name, _)| name.kind == FileKind::Snapshot && name.suffix == Suffix::Swap)?;
        // A restart lowers the recovery point first. Otherwise a copy in two passes has left the file.
        if options.clean || options.recovery_point > Some(name.base_offset) {
            return None;
        }
        Some(Self { disk, dir: &options.dir, offset: name.base_offset, has_producers: *len > 0 })
    }

    fn snapshot_path(&self, suffix: Suffix) -> PathBuf {
        self.dir.join(FileName { base_offset: self.offset, kind: FileKind::Snapshot, suffix }.to_string())
    }

    /// Runs step 1. After an error, call [`Self::cancel`].
    pub(in crate::log) fn begin(&self, snapshot: &[u8]) -> io::Result<()> {
        let temporary = self.snapshot_path(Suffix::Tmp);
        let file = self.disk.open(&temporary, OpenMode::Create)?;
        file.truncate(0)?;
        if self.has_producers {
            file.write_at(&[IoSlice::new(snapshot)], 0)?;
        }
        file.sync_now()?;
        self.disk.rename(&temporary, &self.snapshot_path(Suffix::Swap))?;
        self.disk.sync_dir(self.dir)
    }

    /// Undoes step 1.
    pub(in crate::log) fn cancel(&self) -> io::Result<()> {
        match self.disk.remove_file(&self.snapshot_path(Suffix::Swap)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.disk.sync_dir(self.dir)),
        }
    }

    /// Checkpoints the new offsets, unless the disk is full, and runs step 3.
    pub(in crate::log) fn finish(&self, checkpoints: &dyn Checkpoints, log: &str) -> io::Result<()> {
        start_marker::write_unless_saved(
            checkpoints.save_log_start(log, self.offset),
            self.disk,
            self.dir,
            self.offset,
        )?;
        unless_exhausted(checkpoints.lower_first_dirty(log, self.offset))?;
        let pending = self.snapshot_path(Suffix::Swap);
        if self.has_producers {
            self.disk.rename(&pending, &self.snapshot_path(Suffix::None))?;
        } else {
            self.disk.remove_file(&pending)?;
        }
        self.disk.sync_dir(self.dir)
    }

    /// Runs steps 2 and 3 for a log that is not open.
    pub(super) fn complete(&self, checkpoints: &dyn Checkpoints, log: &str) -> io::Result<()> {
        tracing::info!(log, offset = self.offset, "completing the interrupted restart of a log");
        // A killed process may not have synced step 1.
        self.disk.sync_dir(self.dir)?;
        for entry in self.disk.list(self.dir)? {
            let path = self.dir.join(&entry.name);
            let is_log_file = FileName::parse(&entry.name).is_some() || entry.name == EPOCHS_FILE;
            if is_log_file && !entry.is_dir && path != self.snapshot_path(Suffix::Swap) {
                self.disk.remove_file(&path)?;
            }
        }
        unless_exhausted(files::write_epochs(self.disk, self.dir, &Epochs::default()))?;
        let segment = self.dir.join(FileName::live(self.offset, FileKind::Log).to_string());
        self.disk.open(&segment, OpenMode::Create)?.sync_now()?;
        self.disk.sync_dir(self.dir)?;
        self.finish(checkpoints, log)
    }
}
