//! Detects and records data that recovery could not keep.
//!
//! After a crash, recovery treats the first corruption past the recovery point as the log end. Usually it is just an
//! unacknowledged, torn append. But after a bit flip, acknowledged records may follow it, and the replication layer
//! must learn that they are gone:
//!
//! - *Valid batches follow the corruption*: loss is suspected. A power loss that reordered writes looks the same.
//! - *The log ends below its recovery point or a committed offset*: loss is certain. So it is if the log's directory
//!   has disappeared.
//!
//! The loss is recorded durably in `.goatq-loss` in the log's directory *before* the truncation, which destroys the
//! evidence. The marker survives restarts until the loss has been reported ([`Log::forget_loss`]).

use std::{io, path::Path, sync::Arc};

use super::open::Loader;
use crate::error::OpenError;
use crate::io::block_on::block_on;
use crate::io::{Disk, DiskFile, is_resource_exhausted, read_small_file, replace_file};
use crate::log::Log;
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW};

/// Name of the loss marker file.
pub(in crate::log) const FILE_NAME: &str = ".goatq-loss";
const MAX_LEN: usize = 64;
/// The marker's content for a suspected loss, whose offset is unknown.
const SUSPECTED: i64 = -1;
/// Bytes to search for a valid batch after corrupt data: more than the size of a batch, yet quick to scan.
const RESYNC_SEARCH_BYTES: u64 = 8 << 20;

/// A certain or suspected loss of acknowledged records at the end of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Loss {
    /// The log once held everything below this offset. `None` if the loss is only suspected, because valid and possibly
    /// acknowledged batches followed the corruption.
    pub until: Option<i64>,
}

impl Loss {
    /// Merges two losses, keeping the higher offset.
    #[must_use]
    pub(crate) fn and(self, other: Loss) -> Loss {
        Loss { until: self.until.max(other.until) }
    }

    /// Marks a log that is not open with a suspected loss, unless it is marked already.
    pub(crate) fn suspect(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        if read(disk, dir)?.is_some() { Ok(()) } else { Loss::default().write(disk, dir) }
    }

    /// Writes the marker durably to the log's directory.
    pub(crate) fn write(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        replace_file(disk, &dir.join(FILE_NAME), format!("{}\n", self.until.unwrap_or(SUSPECTED)).as_bytes())
    }
}

/// Reads the marker left by an earlier startup. An unparsable marker counts as a suspected loss.
pub(in crate::log) fn read(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Loss>> {
    let content = match read_small_file(disk, &dir.join(FILE_NAME), MAX_LEN) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) if !is_resource_exhausted(&error) => Vec::new(),
        content => content?,
    };
    let offset = str::from_utf8(&content).ok().and_then(|text| text.trim().parse::<i64>().ok());
    Ok(Some(Loss { until: offset.filter(|offset| *offset >= 0) }))
}

/// Merges a loss with the previously recorded one, then persists and returns the result.
fn record(disk: &dyn Disk, dir: &Path, before: Option<Loss>, loss: Loss) -> io::Result<Loss> {
    let merged = before.map_or(loss, |before| before.and(loss));
    if before == Some(merged) {
        return Ok(merged);
    }
    tracing::warn!(dir = %dir.display(), until = ?merged.until, "possible data loss: acknowledged records may be missing from the end of the log; marking this replica as \
     incomplete");
    match merged.write(disk, dir) {
        // Open the log anyway: the loss is still recorded in memory.
        Err(error) if is_resource_exhausted(&error) => Ok(merged),
        written => written.map(|()| merged),
    }
}

impl Loader<'_> {
    /// Records a loss. Must be called before the log is truncated.
    pub(in crate::log) fn note_loss(&self, recorded: &mut Option<Loss>, loss: Loss) -> Result<(), OpenError> {
        *recorded = Some(record(self.disk(), self.dir(), *recorded, loss)?);
        Ok(())
    }

    /// Returns whether the segment has a valid batch from `position` on, with offsets at or above `floor`.
    pub(in crate::log) fn has_batch_after(
        &self,
        file: Arc<dyn DiskFile>,
        base_offset: i64,
        position: u64,
        floor: i64,
    ) -> Result<bool, OpenError> {
        let end = file.len()?.min(position.saturating_add(RESYNC_SEARCH_BYTES));
        let mut cursor = Cursor::new(file, base_offset, position, end, FULL_SCAN_WINDOW);
        cursor.rewind(position, floor);
        Ok(block_on(cursor.resync_here())?)
    }
}

impl Log {
    /// Returns the loss that has not been reported yet, if any.
    pub fn loss(&self) -> Option<Loss> {
        *self.loss.lock()
    }

    /// Returns the latest leader epoch that the log had when it was opened, including that of any lost records.
    pub fn epoch_before_recovery(&self) -> Option<i32> {
        self.state.lock().found_end.epoch
    }

    /// Records that the log once held everything below `offset` but now ends before it. Durable on return. Blocks.
    ///
    /// # Errors
    /// Returns an error if the marker cannot be written. The loss is still recorded in memory.
    pub fn note_loss(&self, offset: i64) -> io::Result<()> {
        let mut recorded = self.loss.lock();
        let loss = Loss { until: Some(offset) };
        let result = record(&**self.resources.disk(), &self.dir, *recorded, loss);
        *recorded = Some(recorded.map_or(loss, |recorded| recorded.and(loss)));
        result.map(drop)
    }

    /// Lowers the checkpointed high watermark to `offset`, after an unclean election chose a leader without the later
    /// committed records. Durable on return. Blocks.
    ///
    /// # Errors
    /// Returns an error if the checkpoint file cannot be written.
    pub fn give_up_committed(&self, offset: i64) -> io::Result<()> {
        self.checkpoints.lower_high_watermark(&self.name, offset)
    }

    /// Clears the loss after it has been reported. Durable on return. Blocks.
    ///
    /// # Errors
    /// Returns an error if the marker cannot be removed. The next startup then reports the loss again, which needlessly
    /// takes the replica out of the ISR once more.
    pub fn forget_loss(&self) -> io::Result<()> {
        let mut recorded = self.loss.lock();
        if recorded.take().is_none() {
            return Ok(());
        }
        let disk = self.resources.disk();
        match disk.remove_file(&self.dir.join(FILE_NAME)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk.sync_dir(&self.dir)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::sim::SimDisk;

    #[test]
    fn a_certain_loss_overrides_a_suspected_one() {
        let disk = SimDisk::new(1);
        let dir = Path::new("/logs/t-0");
        disk.create_dir_all(dir).unwrap();
        assert_eq!(read(&disk, dir).unwrap(), None);
        let suspected = record(&disk, dir, None, Loss::default()).unwrap();
        assert_eq!(read(&disk, dir).unwrap(), Some(suspected));
        let certain = record(&disk, dir, Some(suspected), Loss { until: Some(7) }).unwrap();
        let same = record(&disk, dir, Some(certain), Loss { until: Some(3) }).unwrap();
        assert_eq!((certain, same), (Loss { until: Some(7) }, certain));
        assert_eq!(record(&disk, dir, Some(same), Loss::default()).unwrap(), certain);
        assert_eq!(read(&disk, dir).unwrap(), Some(certain));
    }

    #[test]
    fn an_unreadable_marker_means_suspected_loss() {
        let disk = SimDisk::new(1);
        let dir = Path::new("/logs/t-0");
        disk.create_dir_all(dir).unwrap();
        for content in [&b"\xff\xfe"[..], b"", b"-5\n", &[b'9'; 65]] {
            replace_file(&disk, &dir.join(FILE_NAME), content).unwrap();
            assert_eq!(read(&disk, dir).unwrap(), Some(Loss::default()), "{content:?}");
        }
    }

    #[test]
    fn a_full_disk_does_not_prevent_opening_the_log() {
        let disk = SimDisk::new(1);
        let dir = Path::new("/logs/t-0");
        disk.create_dir_all(dir).unwrap();
        disk.set_capacity(0);
        assert_eq!(record(&disk, dir, None, Loss { until: Some(7) }).unwrap(), Loss { until: Some(7) });
    }
}
