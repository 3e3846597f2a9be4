//! Waits for the disk to become idle, so that a run does not pay for the previous run's I/O.
//!
//! A sync writes out the previous run's data immediately. Its topics are deleted a second later, though, and a file
//! system discards freed blocks only when its journal commits. So this module syncs repeatedly until the disk has been
//! nearly idle for a while.

use std::fs::read_to_string;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{major, minor};

use crate::clock::Clock;

/// The interval between samples of disk activity.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The disk counts as idle below this utilization.
const IDLE_UTILIZATION: f64 = 0.1;
/// The maximum time to wait for the disk.
const MAX_WAIT: Duration = Duration::from_secs(30);
/// The index of the field in the disk's `stat` file that counts busy milliseconds.
const BUSY_MS: usize = 9;

/// The block device behind a directory, if the kernel has statistics for it.
#[derive(Debug)]
pub(super) struct Disk {
    stat: Option<PathBuf>,
}

impl Disk {
    /// Finds the device of `dir`. An in-memory file system has none.
    pub(super) fn for_dir(dir: &Path) -> Self {
        let device = rustix::fs::stat(dir).ok().map(|found| found.st_dev);
        let stat =
            device.map(|device| PathBuf::from(format!("/sys/dev/block/{}:{}/stat", major(device), minor(device))));
        Self { stat: stat.filter(|path| path.exists()) }
    }

    fn busy(&self) -> Option<Duration> {
        busy(&read_to_string(self.stat.as_ref()?).ok()?)
    }

    /// Waits until the disk has been idle for `settle`, giving up after 30 seconds. Without statistics, simply waits
    /// for `settle`.
    pub(super) async fn wait_until_idle(&self, settle: Duration) {
        let clock = Clock::start();
        let mut idle_since = Duration::ZERO;
        while clock.now().saturating_sub(idle_since) < settle {
            let before = self.busy();
            let from = clock.now();
            rustix::fs::sync();
            tokio::time::sleep(POLL_INTERVAL).await;
            let busy = self.busy().zip(before).map_or(Duration::ZERO, |(after, before)| after.saturating_sub(before));
            let now = clock.now();
            if busy.as_secs_f64() > IDLE_UTILIZATION * now.saturating_sub(from).as_secs_f64() {
                idle_since = now;
            }
            if now > MAX_WAIT {
                return eprintln!("the disk is still busy; continuing, but the next measurement may be affected");
            }
        }
    }
}

/// Parses the disk's total busy time since boot.
fn busy(stat: &str) -> Option<Duration> {
    stat.split_ascii_whitespace().nth(BUSY_MS)?.parse().ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_disk_busy_time() {
        let stat = "  144 3 5544 48 1240 913 17928 1201 0 1032 1311 0 0 0 0 71 62\n";
        assert_eq!(busy(stat), Some(Duration::from_millis(1032)));
        assert_eq!(busy(""), None);
    }

    #[tokio::test]
    async fn waits_the_full_time_without_a_disk() {
        let clock = Clock::start();
        Disk::for_dir(Path::new("/proc")).wait_until_idle(Duration::from_millis(300)).await;
        assert!(clock.now() >= Duration::from_millis(300));
    }
}
