//! The durabilities, which differ in one number: how many replicas must have synced a record before it commits.
//!
//! Every in-sync replica has a committed record, at least in memory. The number says what a crash leaves of that:
//!
//! | Syncs | A replica that has crashed |
//! |---|---|
//! | All | Has every committed record |
//! | Some | Finds them by comparing logs, if fewer replicas than that number are absent |
//! | None | Cannot be sure to find them, so it is not eligible |
//!
//! A [`CommitPolicy`] gives each partition its number. [`Marks`] holds what elections must remember for this.
//! `docs/internals/durability.md` has the argument.

mod policy;

use std::collections::BTreeMap;

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::decide::subjects::REPLICA_MARKS;
use crate::image::{MetadataImage, PartitionImage};
pub use policy::CommitPolicy;

/// The number of syncs that stands for every in-sync replica.
pub const ALL_SYNCS: usize = usize::MAX;

/// A value of the topic config `durability`, from the weakest to the safest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    PageCache,
    FsyncMajority,
    #[default]
    Fsync,
}

impl Durability {
    pub fn parse(value: &str) -> Option<Self> {
        match value.trim() {
            "page-cache" => Some(Self::PageCache),
            "fsync-majority" => Some(Self::FsyncMajority),
            "fsync" => Some(Self::Fsync),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::PageCache => "page-cache",
            Self::FsyncMajority => "fsync-majority",
            Self::Fsync => "fsync",
        }
    }

    /// Returns the minimum ISR at a replication factor, given `min.insync.replicas`.
    pub fn min_insync(self, factor: usize, configured: usize) -> usize {
        configured.max(self.majority(factor).unwrap_or(0))
    }

    fn majority(self, factor: usize) -> Option<usize> {
        (self == Self::FsyncMajority && factor >= 3).then_some(factor / 2 + 1)
    }
}

/// Whether a replica has lost records that it had synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Loss {
    Possible,
    Certain,
}

/// What the metadata remembers about one partition's replicas, by broker id. Most partitions have no marks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Marks {
    /// The eligible replicas that may have lost committed records from memory, with the syncs that those records had.
    pub(crate) crashed: BTreeMap<i32, usize>,
    /// The replicas whose logs prove nothing until they have rejoined the ISR.
    pub(crate) lossy: BTreeMap<i32, Loss>,
    /// The replicas that have yet to sync what was committed with fewer syncs than now, with that number.
    pub(crate) changing: BTreeMap<i32, usize>,
    /// The partition epoch in which the number last rose.
    pub(crate) changed_in: i32,
}

impl Marks {
    /// Returns a partition's marks. If they cannot be read, a replica must compare its log with all others.
    pub fn of(image: &MetadataImage, key: (Uuid, i32)) -> Self {
        if REPLICA_MARKS.is_empty(image) {
            return Self::default();
        }
        REPLICA_MARKS.read(image, &key).map(Option::unwrap_or_default).unwrap_or_else(|_| {
            let partition = image.topics.any_by_id(&key.0).and_then(|topic| topic.partition(key.1));
            let mut marks = Self::default();
            marks.crashed.extend(partition.iter().flat_map(|it| &it.replicas).map(|replica| (*replica, 1)));
            marks
        })
    }

    /// Iterates over the partitions that have marks.
    pub fn partitions(image: &MetadataImage) -> impl Iterator<Item = (Uuid, i32)> {
        REPLICA_MARKS.keys(image)
    }

    pub fn is_empty(&self) -> bool {
        self.crashed.is_empty() && self.lossy.is_empty() && self.changing.is_empty()
    }

    /// Whether a replica must compare its log before it leads.
    pub fn is_crashed(&self, replica: i32) -> bool {
        self.crashed.contains_key(&replica)
    }

    /// Whether a replica may take the partition over, once it has compared its log.
    pub fn may_recover(&self, partition: &PartitionImage, replica: i32) -> bool {
        let is_eligible = partition.isr.contains(&replica) || partition.elr.contains(&replica);
        !partition.has_leader() && is_eligible && self.is_crashed(replica) && !partition.is_lost(replica)
    }

    /// Whether the logs that are present must have all committed records that a crashed replica lacks: fewer replicas
    /// are absent than had synced each. A log that may have lost records counts only if no other is left to wait for.
    pub fn has_quorum(&self, partition: &PartitionImage, replica: i32, is_present: impl Fn(i32) -> bool) -> bool {
        let is_present = |id: i32| is_present(id) && !partition.is_lost(id);
        let replicas = partition.assigned_replicas();
        let are_all_present = replicas.iter().all(|id| is_present(*id));
        let counts = |id: i32| match self.lossy.get(&id) {
            None => is_present(id),
            Some(Loss::Possible) => are_all_present,
            Some(Loss::Certain) => false,
        };
        let absent = replicas.iter().filter(|id| !counts(**id)).count();
        self.crashed.get(&replica).is_none_or(|syncs| absent < *syncs)
    }

    /// Whether some replica has yet to confirm a higher number of syncs.
    pub fn is_changing(&self) -> bool {
        !self.changing.is_empty()
    }

    /// Returns the lower number of syncs that still holds for a replica.
    pub fn former_syncs(&self, replica: i32) -> Option<usize> {
        self.changing.get(&replica).copied()
    }

    /// Returns the partition epoch of the change that a replica is to confirm now, after a sync of its log. The leader
    /// goes first: until then it may commit further records by the former number.
    pub fn change_to_confirm(&self, partition: &PartitionImage, replica: i32) -> Option<i32> {
        let has_turn = partition.leader == replica || !self.changing.contains_key(&partition.leader);
        (has_turn && self.changing.contains_key(&replica)).then_some(self.changed_in)
    }

    /// Whether other disks may have to supply committed records that this replica has acknowledged.
    pub(crate) fn relies_on_others(&self, replica: i32) -> bool {
        self.is_crashed(replica) || self.changing.contains_key(&replica)
    }
}
