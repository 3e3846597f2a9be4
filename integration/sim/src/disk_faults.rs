//! Simulated disk faults: full, slow, corrupt and failed disks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use goatq_storage::health::POISON_MARKER;
use goatq_storage::io::Disk;
use goatq_storage::io::sim::Fault;
use rand::RngExt;
use rand::rngs::StdRng;

use super::machine::{DATA, Machine, State};
use super::nemesis::DiskFault;
use goatq_traffic::LOAD;

/// Capacity of a disk that is not full.
const DEFAULT_CAPACITY: u64 = 1 << 40;
/// The files that a slow disk stalls. All acknowledgements wait for the journal.
const STALLED_FILES: &str = ".goatq-journal";
/// Bits flipped per corruption.
const FLIPS: u32 = 2;

/// The health of a machine's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskStatus {
    /// No fault, or one that the node must tolerate.
    Healthy,
    /// The disk is full.
    Full,
    /// A failure is armed but has not triggered yet.
    Failing,
    /// The disk has failed, cannot be trusted and must be replaced.
    Failed,
}

impl DiskStatus {
    /// Whether the node is allowed to fail at startup.
    pub(super) fn allows_start_failure(self) -> bool {
        self != Self::Healthy
    }

    /// Whether the node is allowed to exit.
    pub(super) fn allows_exit(self) -> bool {
        matches!(self, Self::Failing | Self::Failed)
    }
}

impl State {
    /// Detects whether an armed failure has triggered. Call this before the disk's faults are cleared.
    pub(super) fn update_disk_status(&mut self) {
        if self.disk_status == DiskStatus::Failing {
            self.disk_status = if self.disk.pending_faults() == 0 { DiskStatus::Failed } else { DiskStatus::Failing };
        }
    }
}

impl Machine {
    /// Returns the current disk status.
    pub(super) fn disk_status(&self) -> DiskStatus {
        let mut state = self.state.lock();
        state.update_disk_status();
        state.disk_status
    }

    /// Injects a disk fault and returns whether that was possible.
    pub(super) fn inject_disk_fault(&self, fault: DiskFault, rng: &mut StdRng) -> bool {
        let mut state = self.state.lock();
        state.update_disk_status();
        if state.disk_status != DiskStatus::Healthy {
            return false;
        }
        match fault {
            DiskFault::Full(left) => {
                state.disk.set_capacity(state.disk.used() + left);
                (state.disk_status, state.has_been_full) = (DiskStatus::Full, true);
            }
            DiskFault::Slow(_) => state.disk.stall(STALLED_FILES),
            DiskFault::FailSync | DiskFault::FailWrite => {
                let part = DATA.to_owned();
                let sync = fault == DiskFault::FailSync;
                state.disk.inject(if sync { Fault::FailSync(part) } else { Fault::FailWrite(part) });
                state.disk_status = DiskStatus::Failing;
            }
            DiskFault::BitRot => {
                let is_flipped = flip_bits(&state, rng);
                state.has_damage |= is_flipped;
                return is_flipped;
            }
        }
        true
    }

    /// Whether the node may exit for `reason`. A full disk qualifies only if even the reserve for the metadata log ran
    /// out.
    pub(super) fn is_expected_failure(&self, reason: &str) -> bool {
        // The error comes from the log, from Raft's write to it, or from a write to the quorum state file.
        let messages = [
            "metadata log: disk full",
            "when Write Logs: std::io::error::Error: disk full",
            "metadata log: No space left on device (os error 28)",
        ];
        let disk_full = messages.iter().any(|messages| reason.ends_with(messages));
        self.disk_status().allows_exit() || (disk_full && self.state.lock().has_been_full)
    }

    /// Completes the I/O stalled so far and stalls all later I/O.
    pub(super) fn step_slow_disk(&self) {
        self.state.lock().disk.stall(STALLED_FILES);
    }

    /// Holds back the asynchronous syncs and direct writes of every file, also after a crash.
    pub(super) fn hold_writes(&self) {
        self.disk().set_bandwidth(Some(0));
    }

    /// Completes the writes that were held back, and holds no more.
    pub(super) fn release_writes(&self) {
        self.disk().set_bandwidth(None);
        self.disk().advance(Duration::ZERO);
    }

    /// Clears the disk fault, unless the disk has failed.
    pub(super) fn clear_disk_fault(&self) {
        let mut state = self.state.lock();
        state.update_disk_status();
        state.disk.resume();
        state.disk.set_capacity(DEFAULT_CAPACITY);
        if state.disk_status != DiskStatus::Failed {
            state.disk.clear_faults();
            state.disk_status = DiskStatus::Healthy;
        }
    }

    /// Whether its disk has failed.
    pub(super) fn has_failed_disk(&self) -> bool {
        self.disk_status() == DiskStatus::Failed
    }

    /// Marks the disk as healthy again.
    pub(super) fn mark_disk_healthy(&self) {
        self.state.lock().disk_status = DiskStatus::Healthy;
    }

    /// Whether the data directory has a poison marker.
    pub(super) fn is_poisoned(&self) -> bool {
        self.state.lock().disk.exists(&Path::new(DATA).join(POISON_MARKER)).unwrap_or(false)
    }

    /// Whether the node has given up its data directory. One that fails to open gets no poison marker.
    pub(super) fn has_offline_dir(&self) -> bool {
        self.is_poisoned() || self.node().is_some_and(|(_, node)| !node.directories.failed().is_empty())
    }

    /// Replaces the data disk with an empty one.
    pub(super) fn replace_disk(&self) {
        let mut state = self.state.lock();
        // Only the previous incarnation still uses the old handle.
        state.disk = state.disk.restart();
        let replaced = state.disk.remove_dir_all(Path::new(DATA)).and_then(|()| state.disk.sync_dir(Path::new("/")));
        replaced.expect("the data directory must be removable after a restart");
        state.disk_status = DiskStatus::Healthy;
    }
}

/// Flips bits in a sealed segment of the load topic. Returns `false` if there is none.
fn flip_bits(state: &State, rng: &mut StdRng) -> bool {
    let data = Path::new(DATA);
    let list = |path: &Path| state.disk.list(path).unwrap_or_default();
    let mut sealed: Vec<(PathBuf, u64)> = Vec::new();
    for dir in list(data).iter().filter(|entry| entry.is_dir && entry.name.starts_with(LOAD)) {
        let dir = data.join(&dir.name);
        let mut segments = list(&dir);
        segments.retain(|entry| entry.name.ends_with(".log") && entry.len > 0);
        segments.pop();
        sealed.extend(segments.into_iter().map(|entry| (dir.join(entry.name), entry.len)));
    }
    if sealed.is_empty() {
        return false;
    }
    let (path, len) = &sealed[rng.random_range(0..sealed.len())];
    (0..FLIPS).all(|_| {
        let (offset, bit) = (rng.random_range(0..*len), rng.random_range(0..8));
        state.disk.flip_bit(path, offset, bit).is_ok()
    })
}
