//! `.goatq-claim`: space on the data disk for the records that are only in a grown journal.
//!
//! The reserve binds only goatQ. If another program fills the disk, a shutdown or a replay gets this space. The file's
//! length is 0, which keeps the space out of copies of the directory.

use std::{io, path::Path};

use super::Journal;
use crate::io::{Disk, OpenMode};

const FILE_NAME: &str = ".goatq-claim";
/// The broker's ballast covers this much.
const UNCLAIMED_BYTES: u64 = 64 << 20;

pub(super) fn release(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    match disk.open(&dir.join(FILE_NAME), OpenMode::Write) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // Some file systems reuse the blocks only after a sync.
        file => file.and_then(|file| file.truncate(0).and_then(|()| file.sync_now())),
    }
}

impl Journal {
    /// Returns the space to claim for a journal of this many slots.
    pub(super) fn claim_bytes(&self, slots: usize) -> u64 {
        self.bytes_in(slots).saturating_sub(UNCLAIMED_BYTES)
    }

    /// Extends the claim to this many slots. Blocks.
    pub(super) fn claim(&self, slots: usize) -> io::Result<()> {
        match self.claim_bytes(slots) {
            0 => Ok(()),
            bytes => self.disk.open(&self.log_dir.join(FILE_NAME), OpenMode::Create)?.preallocate(bytes),
        }
    }

    /// Frees the claimed space. Blocks.
    pub(crate) fn release_claim(&self) {
        if let Err(error) = release(&*self.disk, &self.log_dir) {
            tracing::warn!(dir = %self.log_dir.display(), %error, "failed to free the space of {FILE_NAME}");
        }
    }
}
