//! Checks snapshots without replaying their records.

use std::{
    io,
    path::{Path, PathBuf},
};

use bytes::{Buf, Bytes};

use super::{FOOTER_MAGIC, Reader, SUFFIX, SnapshotMeta, SnapshotStore, decode_header, file_name};
use crate::raft::salvage::Content;

/// Returns the header block if all blocks are intact.
fn intact_header(bytes: Bytes) -> Option<Bytes> {
    let mut reader = Reader { remaining: bytes };
    let header = reader.block().ok().filter(|block| !block.is_empty())?;
    loop {
        // Zeros read as empty blocks with a matching CRC.
        let mut block = reader.block().ok().filter(|block| !block.is_empty())?;
        if reader.remaining.is_empty() {
            return (block.len() == 12 && block.get_u32() == FOOTER_MAGIC).then_some(header);
        }
    }
}

/// Returns a snapshot's metadata, or `None` if it is damaged. Fails if a newer release has written it.
pub(crate) fn check(bytes: Bytes) -> io::Result<Option<SnapshotMeta>> {
    intact_header(bytes).map(|header| Ok(decode_header(header)?.meta())).transpose()
}

/// Like [`check`], and the content must match the file's name.
pub(crate) fn check_file(path: &Path, bytes: Bytes) -> io::Result<Option<SnapshotMeta>> {
    Ok(check(bytes)?.filter(|meta| meta.last_log_id.is_some_and(|last| path.ends_with(file_name(last)))))
}

impl SnapshotStore {
    /// Reads all snapshots and returns those that are damaged or missing. Blocks.
    pub(crate) fn damaged(&self) -> io::Result<Vec<PathBuf>> {
        let mut paths: Vec<_> = self.names(SUFFIX)?.into_iter().map(|(name, _)| self.dir.join(name)).collect();
        paths.extend(self.current.clone().map(|(_, path)| path).filter(|path| !paths.contains(path)));
        let mut damaged = Vec::new();
        for path in paths {
            if check_file(&path, Content::read(&*self.disk, &path)?.bytes)?.is_none() {
                damaged.push(path);
            }
        }
        Ok(damaged)
    }

    /// Removes the damaged snapshots. Fails if the newest is one of them. Blocks.
    pub(crate) fn remove_damaged(&self) -> io::Result<()> {
        let damaged = self.damaged()?;
        if let Some((_, path)) = self.current.as_ref().filter(|(_, path)| damaged.contains(path)) {
            return Err(io::Error::other(format!("the new snapshot {} is damaged too", path.display())));
        }
        damaged.iter().try_for_each(|path| self.disk.remove_file(path))
    }
}
