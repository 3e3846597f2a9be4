//! The small files of a partition's directory: `partition.metadata`, `leader-epoch-checkpoint`, producer snapshots.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
};

use goatq_protocol::Uuid;

use super::{
    Log,
    epochs::{EPOCHS_FILE, Epochs, MAX_EPOCHS_BYTES},
};
use crate::error::OpenError;
use crate::io::{Disk, OpenMode, read_optional_file, read_small_file, replace_file};
use crate::layout::partition_metadata;
use crate::producer::account::{LARGE_LOAD, LoadPermit};
use crate::producer::snapshot;
use crate::producer::snapshot::MAX_SNAPSHOT_BYTES;
use crate::producer::state::ProducerState;
use crate::segment::format::{FileKind, FileName};

/// Verifies the topic ID in `partition.metadata`, or writes it if it is missing or corrupt.
pub(super) fn check_metadata(disk: &dyn Disk, dir: &Path, topic_id: Uuid) -> Result<(), OpenError> {
    let path = dir.join(partition_metadata::FILE_NAME);
    let content = read_optional_file(disk, &path, partition_metadata::MAX_LEN)?.unwrap_or_default();
    let Ok(found) = partition_metadata::parse(&content) else {
        if !content.is_empty() {
            tracing::warn!(path = %path.display(), "rewriting a corrupt file from the cluster's metadata");
        }
        return Ok(replace_file(disk, &path, partition_metadata::encode(topic_id).as_bytes())?);
    };
    if found == topic_id {
        return Ok(());
    }
    Err(OpenError::TopicIdMismatch { found: found.to_string(), expected: topic_id.to_string() })
}

/// Reads the leader epoch file. Returns `None` if it is missing or corrupt.
pub(super) fn read_epochs(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Epochs>> {
    let Some(content) = read_optional_file(disk, &dir.join(EPOCHS_FILE), MAX_EPOCHS_BYTES)? else { return Ok(None) };
    Ok(std::str::from_utf8(&content).ok().and_then(Epochs::decode))
}

/// Replaces the leader epoch file durably.
pub(super) fn write_epochs(disk: &dyn Disk, dir: &Path, epochs: &Epochs) -> io::Result<()> {
    replace_file(disk, &dir.join(EPOCHS_FILE), epochs.encode().as_bytes())
}

fn snapshot_path(dir: &Path, offset: i64) -> PathBuf {
    dir.join(FileName::live(offset, FileKind::Snapshot).to_string())
}

/// Reads the producer snapshot at `offset`. Returns `None` if it is missing or corrupt.
pub(super) fn read_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    offset: i64,
    permit: &mut LoadPermit<'_>,
) -> io::Result<Option<ProducerState>> {
    let path = snapshot_path(dir, offset);
    let content = match read_small_file(disk, &path, LARGE_LOAD * snapshot::ENTRY_SIZE) {
        Ok(content) => Some(content),
        Err(error) => {
            if error.kind() == io::ErrorKind::FileTooLarge {
                permit.cover(usize::MAX);
            }
            read_optional_file(disk, &path, MAX_SNAPSHOT_BYTES)?
        }
    };
    let Some(content) = content else { return Ok(None) };
    match snapshot::decode(&content) {
        Ok(state) => Ok(Some(state)),
        Err(error) => {
            tracing::warn!(path = %path.display(), %error, "ignoring corrupt producer snapshot; rebuilding producer state from another snapshot or the log");
            Ok(None)
        }
    }
}

/// Writes the producer snapshot at `offset` durably.
pub(super) fn replace_snapshot(disk: &dyn Disk, dir: &Path, offset: i64, content: &[u8]) -> io::Result<()> {
    replace_file(disk, &snapshot_path(dir, offset), content)
}

/// Removes the producer snapshot at `offset`, if it exists.
pub(super) fn remove_snapshot(disk: &dyn Disk, dir: &Path, offset: i64) -> io::Result<()> {
    match disk.remove_file(&snapshot_path(dir, offset)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

impl Log {
    /// Removes the snapshots at the selected offsets. The caller holds the structure lock.
    pub(super) fn remove_snapshots(&self, select: impl Fn(i64) -> bool) -> io::Result<()> {
        let selected: Vec<i64> = self.state.lock().snapshots.iter().copied().filter(|offset| select(*offset)).collect();
        for offset in selected {
            remove_snapshot(self.resources.disk().as_ref(), &self.dir, offset)?;
            self.state.lock().snapshots.remove(&offset);
        }
        Ok(())
    }

    /// Writes the producer snapshot at `offset`, leaving the sync to a later checkpoint. An existing snapshot at that
    /// offset is equivalent and is kept.
    pub(super) fn write_snapshot(&self, offset: i64, producers: &ProducerState) -> io::Result<()> {
        let path = snapshot_path(&self.dir, offset);
        let file = match self.resources.disk().open(&path, OpenMode::CreateNew) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            other => other?,
        };
        file.write_at(&[IoSlice::new(&snapshot::encode(producers))], 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimDisk;

    #[test]
    fn a_directory_belongs_to_one_topic_id() {
        let disk = SimDisk::new(1);
        let dir = Path::new("/logs/t-0");
        disk.create_dir_all(dir).unwrap();
        let (one, other) = (Uuid::from_u128(1 << 100), Uuid::from_u128(2 << 100));
        check_metadata(&disk, dir, one).unwrap();
        check_metadata(&disk, dir, one).unwrap();
        assert!(matches!(check_metadata(&disk, dir, other), Err(OpenError::TopicIdMismatch { .. })));
    }
}
