//! Limits a fetch round to the partitions that may have changed, so that idle partitions do not slow the others down.

use std::sync::Arc;
use std::time::Duration;

use super::session::PartitionId;
use super::{Followed, Positions};

/// How often a round visits all partitions, for changes that the fetcher did not cause, such as a new log start offset.
const FULL_ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// The partitions that a round visits. The leader's session keeps the positions of the others.
pub(super) struct ActivePartitions {
    followed: Arc<Followed>,
    /// `None` for all followed partitions.
    subset: Option<Followed>,
    next_full_round: Duration,
}

impl ActivePartitions {
    /// Continues with the `previous` round's result, unless the assignment has changed or a full round is due.
    pub(super) fn for_round(previous: Option<Self>, followed: &Arc<Followed>, now: Duration) -> Self {
        let all = || Self { followed: followed.clone(), subset: None, next_full_round: now + FULL_ROUND_INTERVAL };
        previous.filter(|it| Arc::ptr_eq(&it.followed, followed) && now < it.next_full_round).unwrap_or_else(all)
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
