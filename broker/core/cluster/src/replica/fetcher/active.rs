//! Limits a fetch round to the partitions that may have changed, so that idle partitions do not slow the others down.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use goatq_protocol::PartitionId;

use super::{Followed, Positions};

/// How often a round also visits idle partitions, for changes that the fetcher did not cause, such as a full disk.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The most idle partitions that such a round visits. They take turns.
const SWEEP_PARTITIONS: usize = 1_000;

/// The partitions that a round visits. The leader's session keeps the positions of the others.
pub(super) struct ActivePartitions {
    followed: Arc<Followed>,
    /// `None` for all followed partitions.
    subset: Option<Followed>,
    next_sweep: Duration,
    /// Where the next sweep starts; `None` for the first partition.
    sweep_from: Option<PartitionId>,
}

/// Returns the entries of one sweep, and moves `from` past them.
fn sweep<K: Ord + Copy, V: Clone>(all: &BTreeMap<K, V>, from: &mut Option<K>) -> Vec<(K, V)> {
    let mut rest = all.range((from.map_or(Bound::Unbounded, Bound::Included), Bound::Unbounded));
    let swept = rest.by_ref().take(SWEEP_PARTITIONS).map(|(key, value)| (*key, value.clone())).collect();
    *from = rest.next().map(|(key, _)| *key);
    swept
}

impl ActivePartitions {
    /// Continues with the `previous` round's result, unless the assignment has changed.
    pub(super) fn for_round(previous: Option<Self>, followed: &Arc<Followed>, now: Duration) -> Self {
        let next_sweep = now + SWEEP_INTERVAL;
        let Some(mut active) = previous.filter(|it| Arc::ptr_eq(&it.followed, followed)) else {
            return Self { followed: followed.clone(), subset: None, next_sweep, sweep_from: None };
        };
        if now >= active.next_sweep
            && let Some(subset) = &mut active.subset
        {
            subset.extend(sweep(followed, &mut active.sweep_from));
            active.next_sweep = next_sweep;
        }
        active
    }

    pub(super) fn partitions(&self) -> &Followed {
        self.subset.as_ref().unwrap_or(&self.followed)
    }

    pub(super) fn is_all(&self) -> bool {
        self.partitions().len() == self.followed.len()
    }

    /// Returns the partitions to visit again even if the response omits them: those left out of the request, and those
    /// with records that are not committed.
    pub(super) fn unfinished(&self, requested: &Positions) -> Vec<PartitionId> {
        let unfinished = self
            .partitions()
            .iter()
            .filter(|(key, partition)| requested.get(key).is_none_or(|at| partition.high_watermark() < at.offset));
        unfinished.map(|(key, _)| *key).collect()
    }

    /// Sets the partitions of the next round.
    pub(super) fn narrow_to(self, keys: Vec<PartitionId>) -> Self {
        let subset = keys.into_iter().filter_map(|key| Some((key, self.followed.get(&key)?.clone()))).collect();
        Self { subset: Some(subset), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_partitions_take_turns() {
        let all: BTreeMap<_, _> = (0..2_500).map(|key| (key, ())).collect();
        let mut from = None;
        let sweeps = [(); 4].map(|()| sweep(&all, &mut from)).map(|swept| (swept[0].0, swept.len()));
        assert_eq!(sweeps, [(0, 1_000), (1_000, 1_000), (2_000, 500), (0, 1_000)]);
    }
}
