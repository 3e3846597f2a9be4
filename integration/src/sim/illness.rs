//! Simulated disk faults: full, slow, corrupt and failed disks.

use std::path::{Path, PathBuf};

use goatq_storage::io::Disk;
use goatq_storage::io::sim::Fault;
use goatq_storage::log_dir::health::POISON_MARKER;
use rand::RngExt;
use rand::rngs::StdRng;

use super::machine::{DATA, Machine, State};
use super::nemesis::Illness;
use crate::traffic::LOAD;

/// Capacity of a disk that is not full.
const ROOM: u64 = 1 << 40;
/// The files that a slow disk stalls. All acknowledgements wait for the journal.
const SLOW: &str = ".goatq-journal";
/// Bits flipped per corruption.
const FLIPS: u32 = 2;

/// The health of a machine's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trouble {
    /// No fault, or one that the node must tolerate.
    None,
    /// The disk is full.
    Full,
    /// A failure is armed but has not triggered yet.
    Failing,
    /// The disk has failed, cannot be trusted and must be replaced.
    Failed,
}

impl Trouble {
    /// Whether the node is allowed to fail at startup.
    pub(super) fn excuses_start(self) -> bool {
        self != Self::None
    }

    /// Whether the node is allowed to exit.
    pub(super) fn excuses_end(self) -> bool {
        matches!(self, Self::Failing | Self::Failed)
    }
}

impl State {
    /// Detects whether an armed failure has triggered. Call this before the disk's faults are cleared.
    pub(super) fn look(&mut self) {
        if self.trouble == Trouble::Failing {
            self.trouble = if self.disk.planned() == 0 { Trouble::Failed } else { Trouble::Failing };
        }
    }
}

impl Machine {
    /// Returns the current disk status.
    pub(super) fn trouble(&self) -> Trouble {
        let mut state = self.state.lock();
        state.look();
        state.trouble
    }

    /// Injects a disk fault and returns whether that was possible.
    pub(super) fn fall_ill(&self, illness: Illness, rng: &mut StdRng) -> bool {
        let mut state = self.state.lock();
        state.look();
        if state.trouble != Trouble::None {
            return false;
        }
        match illness {
            Illness::Full(left) => {
                state.disk.set_capacity(state.disk.used() + left);
                (state.trouble, state.has_been_full) = (Trouble::Full, true);
            }
            Illness::Slow(_) => state.disk.stall(SLOW),
            Illness::FailSync | Illness::FailWrite => {
                let part = DATA.to_owned();
                let sync = illness == Illness::FailSync;
                state.disk.inject(if sync { Fault::FailSync(part) } else { Fault::FailWrite(part) });
                state.trouble = Trouble::Failing;
            }
            Illness::Rot => return flip(&state, rng),
        }
        true
    }

    /// Whether the node may exit for `reason`. A full disk qualifies only if even the reserve for the metadata log ran
    /// out.
    pub(super) fn excuses(&self, reason: &str) -> bool {
        // The error comes from either the log or a write to the quorum state file.
        let words = ["metadata log: disk full", "metadata log: No space left on device (os error 28)"];
        let without_room = words.iter().any(|words| reason.ends_with(words));
        self.trouble().excuses_end() || (without_room && self.state.lock().has_been_full)
    }

    /// Completes the I/O stalled so far and stalls all later I/O.
    pub(super) fn drag(&self) {
        self.state.lock().disk.stall(SLOW);
    }

    /// Clears the disk fault, unless the disk has failed.
    pub(super) fn recover(&self) {
        let mut state = self.state.lock();
        state.look();
        state.disk.go_on();
        state.disk.set_capacity(ROOM);
        if state.trouble != Trouble::Failed {
            state.disk.heal();
            state.trouble = Trouble::None;
        }
    }

    /// Whether its disk has failed.
    pub(super) fn has_failed_disk(&self) -> bool {
        self.trouble() == Trouble::Failed
    }

    /// Marks the disk as healthy again.
    pub(super) fn forgive(&self) {
        self.state.lock().trouble = Trouble::None;
    }

    /// Whether the data directory has a poison marker.
    pub(super) fn is_marked(&self) -> bool {
        self.state.lock().disk.exists(&Path::new(DATA).join(POISON_MARKER)).unwrap_or(false)
    }

    /// Replaces the data disk with an empty one.
    pub(super) fn replace_disk(&self) {
        let mut state = self.state.lock();
        // Only the previous incarnation still uses the old handle.
        state.disk = state.disk.restart();
        let replaced = state.disk.remove_dir_all(Path::new(DATA)).and_then(|()| state.disk.sync_dir(Path::new("/")));
        replaced.expect("the data directory must be removable after a restart");
        state.trouble = Trouble::None;
    }
}

/// Flips bits in a sealed segment of the load topic. Returns `false` if there is none.
fn flip(state: &State, rng: &mut StdRng) -> bool {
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
