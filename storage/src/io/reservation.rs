//! Files that hold disk space in a log directory, so that other programs cannot take it.
//!
//! The length of such a file is 0, which keeps the space out of copies of the directory.

use std::{io, path::Path};

use super::{Disk, OpenMode};

/// An empty file with allocated blocks. Its methods block.
#[derive(Debug)]
pub struct Reservation {
    /// The name in the log directory.
    pub file_name: &'static str,
}

impl Reservation {
    /// Space for a node's next start.
    pub const BALLAST: Self = Self { file_name: ".goatq-ballast" };
    /// Space for what a replay of the journal may have to write beyond [`Self::MAX_BALLAST_BYTES`].
    pub(crate) const JOURNAL: Self = Self { file_name: ".goatq-claim" };
    /// The most that the ballast holds.
    pub const MAX_BALLAST_BYTES: u64 = 64 << 20;

    /// Holds at least this much space.
    pub fn allocate(&self, disk: &dyn Disk, dir: &Path, bytes: u64) -> io::Result<()> {
        disk.open(&dir.join(self.file_name), OpenMode::Create)?.preallocate(bytes)
    }

    /// Frees the space. Returns whether the file exists.
    pub fn release(&self, disk: &dyn Disk, dir: &Path) -> io::Result<bool> {
        let file = match disk.open(&dir.join(self.file_name), OpenMode::Write) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            file => file?,
        };
        file.truncate(0)?;
        // Some file systems reuse the blocks only after a sync.
        file.sync_now().map(|()| true)
    }
}
