//! Restores the directory's own files from memory if they are lost or altered while the node runs. Only the next start
//! reads them, and it could no longer tell what they held.

use std::{io, path::Path, sync::atomic::Ordering};

use goatq_protocol::Uuid;

use super::{FoundPartition, LOCK_FILE, LogDir, meta_properties, partition_dir};
use crate::io::{Disk, replace_file};
use crate::layout::partition_metadata;

/// Maintenance rounds between two checks.
const ROUNDS: u64 = 60;

impl LogDir {
    /// Returns the topic id of a folder. One that differs from `expected` in a single character is corrupt, because ids
    /// are random, and is corrected. Blocks.
    pub fn correct_topic_id(&self, found: &FoundPartition, expected: Option<Uuid>) -> Option<Uuid> {
        let Some((stored, expected)) = found.topic_id.zip(expected).filter(|(stored, expected)| stored != expected)
        else {
            return found.topic_id;
        };
        let content = partition_metadata::encode(expected);
        let differences =
            partition_metadata::encode(stored).bytes().zip(content.bytes()).filter(|(a, b)| a != b).count();
        let path = self.path.join(partition_dir(&found.topic, found.partition)).join(partition_metadata::FILE_NAME);
        Some(if differences == 1 && rewrite(&*self.disk, &path, &content).is_ok() { expected } else { stored })
    }

    pub(super) fn restore_files_if_due(&self) {
        if (self.rounds.fetch_add(1, Ordering::Relaxed) + 1).is_multiple_of(ROUNDS) {
            self.restore_files();
        }
    }

    pub(super) fn restore_files(&self) {
        if let Err(error) = self.try_restore_files() {
            tracing::warn!(dir = %self.path.display(), %error, "failed to check or restore the files of the log directory");
        }
    }

    fn try_restore_files(&self) -> io::Result<()> {
        // A directory that was emptied or unmounted must not pass for the original.
        if !self.disk.exists(&self.path.join(LOCK_FILE))? {
            return Ok(());
        }
        match Self::identity(&*self.disk, &self.path) {
            Ok(Some(found)) if found == self.identity => {}
            Err(error) if error.is_transient() => return Err(io::Error::other(error)),
            _ => rewrite(&*self.disk, &self.path.join(meta_properties::FILE_NAME), &self.identity.encode())?,
        }
        self.checkpoints.restore()?;
        self.commit.journal().map_or(Ok(()), |journal| journal.restore_files())
    }
}

pub(super) fn rewrite(disk: &dyn Disk, path: &Path, content: &str) -> io::Result<()> {
    tracing::warn!(path = %path.display(), "a file was lost or altered; writing it again");
    replace_file(disk, path, content.as_bytes())
}
