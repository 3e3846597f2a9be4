//! The place and size of a log directory's journal.

use std::io;
use std::path::{Path, PathBuf};

use goatq_protocol::Uuid;

use crate::commit::journal::{BASE_SLOTS, JournalLimits, Link, MAX_SLOTS};
use crate::io::{Disk, OpenMode, create_dir_durably, unless_exhausted};

/// The largest default size. A start after a crash reads up to this much, and writes it to the segments.
const MAX_DEFAULT_BYTES: u64 = 2 << 30;
/// The default size is at most one part in this many of the data disk, and of a journal disk.
const DATA_DISK_PARTS: u64 = 16;
const JOURNAL_DISK_PARTS: u64 = 2;

/// The operator's settings for a journal.
#[derive(Clone, Debug, Default)]
pub struct JournalOptions {
    /// `log.journal.dir`.
    pub dir: Option<PathBuf>,
    /// The number of log directories that share it.
    pub log_dirs: usize,
    /// `log.journal.bytes`.
    pub bytes: Option<u64>,
}

impl JournalOptions {
    /// Returns `limits` with the number of slots for the log directory at `path`. Creates `log.journal.dir`.
    pub(super) fn size(&self, disk: &dyn Disk, path: &Path, limits: JournalLimits) -> io::Result<JournalLimits> {
        let data_disk = disk.space(path)?.total;
        let share = match &self.dir {
            Some(dir) => {
                let space = create_dir_durably(disk, dir)
                    .and_then(|()| check_writable(disk, dir))
                    .and_then(|()| disk.space(dir));
                let named = |error: io::Error| {
                    io::Error::new(error.kind(), format!("cannot use log.journal.dir {}: {error}", dir.display()))
                };
                let own = space.map_err(named)?.total / JOURNAL_DISK_PARTS / self.log_dirs.max(1) as u64;
                own.min(data_disk / DATA_DISK_PARTS)
            }
            None => data_disk / DATA_DISK_PARTS,
        };
        let slots_in = |bytes: u64| (bytes / u64::from(limits.slot_bytes.max(1))).min(MAX_SLOTS as u64) as usize;
        let slots = self.bytes.map_or(slots_in(share.min(MAX_DEFAULT_BYTES)).max(BASE_SLOTS), slots_in);
        Ok(JournalLimits { slots, ..limits })
    }

    /// Names this process's journal in `log.journal.dir`.
    pub(super) fn link(&self, directory_id: Uuid, random: Uuid) -> Option<Link> {
        let incarnation = (u128::from_be_bytes(random.0) as u64 >> 1).max(1);
        let folder = self.dir.as_ref()?.join(format!("journal.{directory_id}.{incarnation:016x}"));
        Some(Link { folder, incarnation })
    }
}

fn check_writable(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    unless_exhausted(disk.open(&dir.join(".goatq-probe"), OpenMode::Create).map(drop))
}
