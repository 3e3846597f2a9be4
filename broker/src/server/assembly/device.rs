//! Tells a saturated disk from one that hangs, by Linux's count of the writes that its device has completed.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use goatq_runtime::threads::offload::Offload;

/// The position of the written sectors in a block device's `stat` file.
const SECTORS_WRITTEN_FIELD: usize = 6;

/// The block device of a directory. Without one, as on NFS or in a simulation, it never counts as busy.
pub(super) struct Device {
    stat_file: Option<PathBuf>,
    sectors_written: Option<u64>,
}

impl Device {
    pub(super) fn of(directory: &Path, offload: Offload) -> Self {
        let stat_file = if offload == Offload::Threads { stat_file(directory) } else { None };
        Self { stat_file, sectors_written: None }
    }

    /// Returns whether the device has completed a write since the last call. It does not wait for the device.
    pub(super) fn is_busy(&mut self) -> bool {
        let before = self.sectors_written;
        self.sectors_written = self.stat_file.as_deref().and_then(sectors_written);
        before.is_some() && self.sectors_written > before
    }
}

fn stat_file(directory: &Path) -> Option<PathBuf> {
    let device = directory.metadata().ok()?.dev() as rustix::fs::Dev;
    Some(format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device)).into())
}

fn sectors_written(stat_file: &Path) -> Option<u64> {
    std::fs::read_to_string(stat_file).ok()?.split_whitespace().nth(SECTORS_WRITTEN_FIELD)?.parse().ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the test writes the file that Linux would")]

    use super::*;

    #[test]
    fn only_completed_writes_make_a_device_busy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut device = Device { stat_file: Some(file.path().to_owned()), sectors_written: None };
        for (stat, is_busy) in [
            ("   10  0  80  5   20  0  160  9  0  14  14", false),
            ("   10  0  80  5   21  0  168  9  0  15  15", true),
            ("   11  0  88  6   21  0  168  9  7  99  99", false),
            ("", false),
        ] {
            std::fs::write(file.path(), stat).unwrap();
            assert_eq!(device.is_busy(), is_busy, "{stat}");
        }
    }
}
