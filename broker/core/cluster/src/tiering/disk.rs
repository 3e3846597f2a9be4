//! Tells a node's log directory from a copy of its files.

use std::time::UNIX_EPOCH;

use goatq_protocol::Uuid;
use goatq_storage::log_dir::LogDir;

/// A directory's id, which a copy keeps, and the creation time of the file with that id, which a copy does not keep.
#[derive(Debug, Clone, Copy)]
pub struct DiskIdentity {
    directory_id: Uuid,
    created_ns: u128,
}

impl DiskIdentity {
    /// Returns `None` if the file system has no creation times.
    pub fn of(dir: &LogDir) -> Option<Self> {
        let created = std::fs::metadata(dir.path().join("meta.properties")).ok()?.created().ok()?;
        Some(Self { directory_id: dir.directory_id(), created_ns: created.duration_since(UNIX_EPOCH).ok()?.as_nanos() })
    }

    /// Returns what the metadata keeps. `settled` is the number of the last takeover, which accepts all disks.
    pub(super) fn record(self, settled: u64) -> String {
        format!("{settled} {} {}", self.directory_id, self.created_ns)
    }

    /// A replaced disk has another directory id, and is no copy.
    pub(super) fn is_copy_of(self, recorded: &str, settled: u64) -> bool {
        recorded.starts_with(&format!("{settled} {} ", self.directory_id)) && recorded != self.record(settled)
    }
}
