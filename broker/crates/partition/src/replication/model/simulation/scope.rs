//! The bounds of a simulation.

use goatq_controller::election::RestartState;

use super::{Fault, Majority, Streams};

/// How many times each kind of event may occur.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct Budget {
    pub(in crate::replication::model) appends: u8,
    pub(in crate::replication::model) crashes: u8,
    pub(in crate::replication::model) fences: u8,
    /// Leader lag checks.
    pub(in crate::replication::model) ticks: u8,
    /// Resent proposals.
    pub(in crate::replication::model) retries: u8,
    /// Duplicated messages.
    pub(in crate::replication::model) repeats: u8,
}

/// Which parts of a fetch can be delayed. Fewer delays allow a deeper search of other events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum Fetches {
    /// The request and the response are one event.
    Immediate,
    /// Responses may be delayed.
    LateResponses,
    /// Requests and responses may be delayed.
    Late,
}

/// How a crash affects a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum Disks {
    /// Records are acknowledged after a sync, and synced records survive.
    Synced,
    /// Records are acknowledged immediately, and a crash may lose any of them.
    Cached,
    /// Records are acknowledged after a sync, but the disk returns empty or as an older copy.
    Replaced,
    /// As `Synced`, but one log may lose its end. Restarted replicas compare their logs before they are unfenced.
    Damaged,
}

impl Disks {
    /// Returns whether records are acknowledged before they are synced.
    pub(in crate::replication::model) fn acks_before_sync(self) -> bool {
        self == Self::Cached
    }

    /// Returns how the controller classifies a restarted replica.
    pub(in crate::replication::model) fn returning(self) -> RestartState {
        match self {
            Self::Synced | Self::Damaged => RestartState::Complete,
            Self::Cached => RestartState::Torn,
            Self::Replaced => RestartState::Unknown,
        }
    }
}

/// The bounds of a simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) struct Scope {
    pub(in crate::replication::model) nodes: i32,
    pub(in crate::replication::model) min_insync: usize,
    pub(in crate::replication::model) disks: Disks,
    pub(in crate::replication::model) fetches: Fetches,
    /// Whether followers fetch while they sync.
    pub(in crate::replication::model) fetch_ahead: bool,
    pub(in crate::replication::model) budget: Budget,
    /// Whether high watermarks survive a crash.
    pub(in crate::replication::model) checkpoints: bool,
    pub(in crate::replication::model) majority: Option<Majority>,
    /// With streams, ordered connections take the place of `fetches`, except in scripts.
    pub(in crate::replication::model) streams: Option<Streams>,
    pub(in crate::replication::model) fault: Option<Fault>,
}
