//! The bugs that the model must detect.

use super::{Budget, Disks, Fetches, Scope};

/// A deliberately injected protocol bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(in crate::replication::model) enum Fault {
    /// The leader moves the high watermark without its followers.
    HighWatermarkBeforeIsr,
    /// The controller accepts a proposal with a stale partition epoch.
    PartitionEpochNotChecked,
    /// The controller adds a replica to the ISR even though it has restarted since its fetch (KIP-903).
    BrokerEpochNotChecked,
    /// A new follower truncates its log to its high watermark (before KIP-101).
    TruncationToHighWatermark,
    /// A leader acknowledges before its own sync.
    LeaderCountsUnsynced,
    /// A follower sends its next fetch before syncing.
    FollowerAcksUnsynced,
    /// The leader counts the offset of a fetch ahead as durable.
    FetchAheadCounted,
    /// A follower omits its last epoch, so divergence goes undetected.
    EpochsNotCompared,
    /// The high watermark passes a replica that is about to join (before KIP-497).
    PendingIsrIgnored,
    /// The high watermark advances while the ISR is below the minimum (before KIP-966).
    MinInsyncIgnored,
    /// A restarted node resumes in its previous leader epoch.
    OldEpochAfterRestart,
    /// A replica that may have lost records stays eligible for leadership (before KIP-966).
    LossyStaysEligible,
    /// A replica that has crashed copies nothing before it may lead.
    TornEndTrusted,
    /// A replica that has crashed takes an old checkpoint for its former end, and does not wait for all replicas.
    CheckpointTakenForEnd,
    /// The last in-sync replica returns without the records that it has lost.
    ShortReplicaReturns,
    /// A leader takes one sync for a majority.
    OneSyncCommits,
    /// A majority commits the records of an earlier epoch without one of the current epoch.
    EarlierEpochCommitted,
    /// A marked replica leads with the log that it has.
    NoComparison,
    /// A replica counts in a comparison although it may still follow the former leader.
    NoFence,
    /// The controller forgets a crash when the replica restarts cleanly.
    CleanRestartClearsMark,
    /// An empty disk counts in a comparison.
    LostDiskCounts,
    /// Elections go by a new durability at once.
    FormerSyncsForgotten,
    /// A follower confirms a change that its leader may not have applied.
    FollowerConfirmsFirst,
}

impl Fault {
    /// The faults that need no majority. Each of the others has a test in `durabilities.rs`.
    pub(in crate::replication::model) const ALL: [Self; 15] = [
        Self::HighWatermarkBeforeIsr,
        Self::PartitionEpochNotChecked,
        Self::BrokerEpochNotChecked,
        Self::TruncationToHighWatermark,
        Self::LeaderCountsUnsynced,
        Self::FollowerAcksUnsynced,
        Self::FetchAheadCounted,
        Self::EpochsNotCompared,
        Self::PendingIsrIgnored,
        Self::MinInsyncIgnored,
        Self::OldEpochAfterRestart,
        Self::LossyStaysEligible,
        Self::TornEndTrusted,
        Self::CheckpointTakenForEnd,
        Self::ShortReplicaReturns,
    ];

    /// Returns the smallest scope in which the fault causes a violation.
    pub(in crate::replication::model) fn scope(self) -> Scope {
        let none = Budget { appends: 1, crashes: 0, fences: 0, ticks: 0, retries: 0, repeats: 0 };
        let (min_insync, budget) = match self {
            Self::HighWatermarkBeforeIsr => (1, none),
            Self::PartitionEpochNotChecked => (1, Budget { ticks: 2, retries: 1, ..none }),
            Self::BrokerEpochNotChecked => (1, Budget { crashes: 2, ..none }),
            Self::TruncationToHighWatermark => (2, Budget { fences: 2, ..none }),
            Self::LeaderCountsUnsynced | Self::FollowerAcksUnsynced | Self::FetchAheadCounted => {
                (1, Budget { fences: 1, crashes: 1, ..none })
            }
            Self::EpochsNotCompared => (1, Budget { appends: 2, fences: 1, ..none }),
            Self::PendingIsrIgnored => (1, Budget { appends: 2, ticks: 2, ..none }),
            Self::MinInsyncIgnored => (2, Budget { ticks: 1, fences: 1, ..none }),
            Self::OldEpochAfterRestart => (1, Budget { appends: 2, crashes: 1, ..none }),
            Self::LossyStaysEligible => (2, Budget { crashes: 1, ..none }),
            Self::TornEndTrusted | Self::ShortReplicaReturns => (1, Budget { crashes: 1, fences: 1, ..none }),
            Self::CheckpointTakenForEnd => (1, Budget { appends: 0, crashes: 2, fences: 1, ..none }),
            _ => unreachable!("{self:?} needs a majority"),
        };
        let disks = match self {
            Self::BrokerEpochNotChecked | Self::LossyStaysEligible => Disks::Cached,
            Self::TornEndTrusted | Self::CheckpointTakenForEnd | Self::ShortReplicaReturns => Disks::Damaged,
            _ => Disks::Synced,
        };
        let late = self == Self::TruncationToHighWatermark;
        let fetches = if late { Fetches::LateResponses } else { Fetches::Immediate };
        let fetch_ahead = self == Self::FetchAheadCounted;
        Scope {
            nodes: 2,
            fetch_ahead,
            min_insync,
            disks,
            fetches,
            budget,
            checkpoints: false,
            majority: None,
            fault: Some(self),
        }
    }
}
