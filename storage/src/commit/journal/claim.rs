//! Claims space on the data disk for the records that are only in a grown journal.
//!
//! If another program fills the disk, a shutdown or a replay gets this space.

use std::io;

use super::Journal;
use crate::io::Reservation;

impl Journal {
    /// Returns the space to claim for a journal of this many slots.
    pub(super) fn claim_bytes(&self, slots: usize) -> u64 {
        self.bytes_in(slots).saturating_sub(Reservation::MAX_BALLAST_BYTES)
    }

    /// Extends the claim to this many slots. Blocks.
    pub(super) fn claim(&self, slots: usize) -> io::Result<()> {
        match self.claim_bytes(slots) {
            0 => Ok(()),
            bytes => Reservation::JOURNAL.allocate(&*self.disk, &self.log_dir, bytes),
        }
    }

    /// Frees the claimed space. Blocks.
    pub(crate) fn release_claim(&self) {
        if let Err(error) = Reservation::JOURNAL.release(&*self.disk, &self.log_dir) {
            let name = Reservation::JOURNAL.file_name;
            tracing::warn!(dir = %self.log_dir.display(), %error, "failed to free the space of {name}");
        }
    }
}
