//! Saves the records that a follower truncates, as ordinary segment files in the partition's `truncated` folder.
//!
//! Normally no producer has an acknowledgement for them. After an unclean election, or when the leader runs on a disk
//! restored from a backup, they can be the only copy of acknowledged records, and the follower cannot tell which.
//!
//! A file is named `<first offset>-<end offset>-<last leader epoch>.log`. The log never reads it again.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use goatq_protocol::record::split;

use crate::io::OpenMode;
use crate::log::Log;

const FOLDER: &str = "truncated";
/// Holds the acknowledged records that a reversed mirror gives up. They do not expire.
pub(in crate::log) const DIVERGED_FOLDER: &str = "diverged";
/// Files kept in [`FOLDER`]; those with the lowest offsets go first.
const MAX_FILES: usize = 16;
/// Bytes copied at a time.
const CHUNK_BYTES: usize = 1 << 20;

impl Log {
    /// Durably copies the batches from `offset` to the log end. Returns the file, or `None` if there are none. Blocks.
    ///
    /// # Errors
    /// The batches cannot be read, or the disk has no space for them outside its reserve.
    pub fn save_before_truncation(self: &Arc<Self>, offset: i64) -> io::Result<Option<PathBuf>> {
        self.save_in(FOLDER, offset, MAX_FILES)
    }

    /// As [`Self::save_before_truncation`], for records that must stay until an operator removes them.
    pub fn save_diverged(self: &Arc<Self>, offset: i64) -> io::Result<Option<PathBuf>> {
        // The caller retries. A copy that cannot finish would take the free space from other partitions each time.
        if !self.health().has_space_for(self.size())
            && let Ok(bytes) = self.bytes_from(offset.max(self.log_start_offset()))
            && !self.health().has_space_for(bytes)
        {
            let reason = format!("the copy needs {bytes} bytes beyond the disk reserve");
            return Err(io::Error::new(io::ErrorKind::StorageFull, reason));
        }
        self.save_in(DIVERGED_FOLDER, offset, usize::MAX)
    }

    fn save_in(self: &Arc<Self>, folder: &str, offset: i64, max_files: usize) -> io::Result<Option<PathBuf>> {
        let from = offset.max(self.log_start_offset());
        let end = self.log_end_offset();
        if from >= end {
            return Ok(None);
        }
        let disk = self.resources.disk();
        let folder = self.dir.join(folder);
        disk.create_dir_all(&folder)?;
        let path = folder.join(format!("{from:020}-{end}-{}.log", self.latest_epoch().unwrap_or(0)));
        if let Err(error) = self.copy_batches(from, end, &path) {
            disk.remove_file(&path).ok();
            return Err(error);
        }
        let others = disk.list(&folder)?.into_iter().map(|file| folder.join(file.name)).filter(|other| *other != path);
        for surplus in others.rev().skip(max_files - 1) {
            disk.remove_file(&surplus)?;
        }
        disk.sync_dir(&folder)?;
        disk.sync_dir(&self.dir)?;
        Ok(Some(path))
    }

    fn copy_batches(self: &Arc<Self>, mut offset: i64, end: i64, path: &Path) -> io::Result<()> {
        let file = self.resources.disk().open(path, OpenMode::Create)?;
        let mut position = 0;
        while offset < end {
            let chunks = self.read(offset, CHUNK_BYTES, end, true).and_then(|slice| slice.load_now());
            let bytes = Bytes::from(chunks.map_err(io::Error::other)?.concat());
            let Some(last) = split(&bytes).map_while(Result::ok).last() else { break };
            if !self.health().has_space_for(bytes.len() as u64) {
                return Err(io::ErrorKind::StorageFull.into());
            }
            file.write_at(&[IoSlice::new(&bytes)], position)?;
            self.health().appended(bytes.len() as u64);
            position += bytes.len() as u64;
            offset = last.header().next_offset();
        }
        file.sync_now()
    }

    /// Removes the saved files whose offsets retention or compaction has passed. While a loss is reported, only
    /// retention counts. Blocks.
    ///
    /// # Errors
    /// The folder cannot be listed, or a file cannot be removed.
    pub fn expire_truncated(&self) -> io::Result<()> {
        let disk = self.resources.disk();
        let folder = self.dir.join(FOLDER);
        if !disk.exists(&folder)? {
            return Ok(());
        }
        let compacted = if self.loss_reports().is_empty() { self.first_dirty_offset() } else { 0 };
        let passed = self.log_start_offset().max(compacted);
        for file in disk.list(&folder)? {
            let end = file.name.split('-').nth(1).and_then(|end| end.parse::<i64>().ok());
            if end.is_some_and(|end| end <= passed) {
                disk.remove_file(&folder.join(file.name))?;
            }
        }
        Ok(())
    }
}
