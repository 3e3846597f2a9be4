//! The reassignments that the balancer has started. It may cancel these, and no others.
//!
//! They are kept in memory, so a new active controller takes every reassignment for an operator's.

use std::{collections::BTreeMap, time::Duration};

use bytestring::ByteString;

use super::safeguards::{Need, Safeguards};
use super::{Load, PartitionLoad, PlacementStatus, Reason, ReplicaChange};
use crate::backoff::exponential_delay;

/// The pause after a cancellation, unless `balancer.interval.ms` is shorter.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
/// Repeated cancellations double the pause up to this multiple. As long a time without one resets it.
const MAX_PAUSE_FACTOR: u32 = 8;

/// A move to undo, and why.
pub type Cancellation = (ReplicaChange, &'static str);

#[derive(Debug, Clone, Default)]
pub struct OwnMoves {
    moves: BTreeMap<(ByteString, i32), ReplicaChange>,
    /// Whether a reassignment has been cancelled since the last [`Self::is_paused`].
    has_cancellation: bool,
    paused_until: Duration,
    pauses: u32,
}

impl OwnMoves {
    pub fn is_empty(&self) -> bool {
        self.moves.is_empty()
    }

    pub fn contains(&self, change: &ReplicaChange) -> bool {
        self.moves.contains_key(&(change.topic.clone(), change.partition))
    }

    /// Records an accepted change. One that amends a reassignment in progress does not change whose that is.
    pub fn started(&mut self, change: &ReplicaChange, was_moving: bool) {
        let key = (change.topic.clone(), change.partition);
        if !was_moving {
            self.moves.insert(key, change.clone());
        } else if let Some(own) = self.moves.get_mut(&key) {
            own.to.clone_from(&change.to);
        }
    }

    /// Forgets a move that was cancelled, or that an operator has replaced or confirmed.
    pub fn release(&mut self, topic: &ByteString, partition: i32, is_cancelled: bool) {
        self.moves.remove(&(topic.clone(), partition));
        self.has_cancellation |= is_cancelled;
    }

    pub fn retain(&mut self, is_running: impl Fn(&ReplicaChange) -> bool) {
        self.moves.retain(|_, change| is_running(change));
    }

    /// Whether the balancer backs off. A cancellation during a pause does not extend it, so repairs get their turn.
    pub fn is_paused(&mut self, interval: Duration, now: Duration) -> bool {
        if std::mem::take(&mut self.has_cancellation) && now >= self.paused_until {
            let first = interval.min(FIRST_PAUSE);
            let max = first * MAX_PAUSE_FACTOR;
            if now > self.paused_until + max {
                self.pauses = 0;
            }
            self.paused_until = now + exponential_delay(first, max, self.pauses);
            self.pauses = self.pauses.saturating_add(1);
        }
        now < self.paused_until
    }

    /// Returns the moves whose target is lost or nearly full, or whose reason has gone.
    pub fn to_cancel(&self, load: &Load, safeguards: &Safeguards) -> Vec<Cancellation> {
        let mut log_bytes: BTreeMap<i32, u64> = BTreeMap::new();
        for partition in &load.partitions {
            partition.replicas.iter().for_each(|id| *log_bytes.entry(*id).or_default() += partition.bytes);
        }
        // Writes may depend on a new replica that is already in sync.
        let is_copying =
            |it: &&PartitionLoad| it.moving && it.leader >= 0 && !it.adding.iter().any(|id| it.in_sync.contains(id));
        let cancellations = load.partitions.iter().filter(is_copying).filter_map(|partition| {
            let change = self.moves.get(&(partition.topic.clone(), partition.partition))?;
            let need = Need::of(&change.reason);
            // Half of the headroom, so that a move that barely fitted survives a few writes.
            let is_nearly_full = |id: &i32| {
                let usable = safeguards.profiles.get(id).and_then(|profile| profile.usable_bytes);
                usable.zip(log_bytes.get(id)).is_some_and(|(free, logs)| free <= need.headroom(*logs) / 2)
            };
            let why = match () {
                () if partition.adding.iter().any(is_nearly_full) => {
                    "its target is nearly full, or its disk takes no replicas"
                }
                () if partition.adding.iter().any(|id| load.status(*id) == PlacementStatus::Lost) => {
                    "its target is lost"
                }
                () if is_needless(change, partition, load) => "the broker that it leaves can keep the replica again",
                () => return None,
            };
            Some((change.clone(), why))
        });
        cancellations.collect()
    }
}

/// Whether the replicas that a repair or drain replaces are all back in service.
fn is_needless(change: &ReplicaChange, partition: &PartitionLoad, load: &Load) -> bool {
    let mut replaced = change.from.iter().filter(|id| !change.to.contains(id));
    matches!(change.reason, Reason::Lost(_) | Reason::Drained(_))
        && replaced.all(|id| {
            partition.in_sync.contains(id)
                && !matches!(load.status(*id), PlacementStatus::Lost | PlacementStatus::Drained)
        })
}
