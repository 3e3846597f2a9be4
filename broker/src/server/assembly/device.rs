//! Tells a saturated disk from one that hangs or is slow, by Linux's counters for its device.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use goatq_runtime::threads::offload::Offload;

/// The position of the written sectors in a block device's `stat` file.
const SECTORS_WRITTEN_FIELD: usize = 6;
const IN_FLIGHT_FIELD: usize = 8;
/// The completed reads, writes and discards. Linux before 4.18 lacks the last.
const COMPLETED_FIELDS: [usize; 3] = [0, 4, 11];

/// A device's requests, from all processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Requests {
    pub(super) in_flight: u64,
    pub(super) completed: u64,
}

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
        self.sectors_written = self.counters().and_then(|counters| counters.get(SECTORS_WRITTEN_FIELD).copied());
        before.is_some() && self.sectors_written > before
    }

    /// Counts the requests. It does not wait for the device.
    pub(super) fn requests(&self) -> Option<Requests> {
        let counters = self.counters()?;
        let completed = COMPLETED_FIELDS.iter().filter_map(|field| counters.get(*field)).sum();
        Some(Requests { in_flight: *counters.get(IN_FLIGHT_FIELD)?, completed })
    }

    fn counters(&self) -> Option<Vec<u64>> {
        let text = std::fs::read_to_string(self.stat_file.as_ref()?).ok()?;
        text.split_whitespace().map(|field| field.parse().ok()).collect()
    }
}

fn stat_file(directory: &Path) -> Option<PathBuf> {
    let device = directory.metadata().ok()?.dev() as rustix::fs::Dev;
    Some(format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device)).into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "the test writes the file that Linux would")]

    use super::*;

    #[test]
    fn reads_writes_and_discards_count_as_requests() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let device = Device { stat_file: Some(file.path().to_owned()), sectors_written: None };
        for (stat, expected) in [
            ("  100 1 800 5  20 2 160 9  7 14 15  3 0 64 6  8 4", Some(Requests { in_flight: 7, completed: 123 })),
            ("  100 1 800 5  20 2 160 9  7 14 15", Some(Requests { in_flight: 7, completed: 120 })),
            ("", None),
        ] {
            std::fs::write(file.path(), stat).unwrap();
            assert_eq!(device.requests(), expected, "{stat}");
        }
    }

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
