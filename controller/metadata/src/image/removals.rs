//! Recent topic deletions and replica removals: the evidence that a broker needs before it deletes a log.

use goatq_protocol::Uuid;

use super::ordered::OrderedMap;

/// Removals that an image keeps. The oldest is dropped first.
const MAX_REMOVALS: usize = 50_000;

/// What a committed record removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Removal {
    pub(crate) topic_id: Uuid,
    /// Partition and broker of the removed replica; `None` if the whole topic was deleted.
    pub(crate) replica: Option<(i32, i32)>,
    /// The partition epoch that the removal began; it tells repeated removals of one replica apart. -1 for a topic.
    pub(crate) partition_epoch: i32,
}

impl Removal {
    pub(crate) fn topic(topic_id: Uuid) -> Self {
        Self { topic_id, replica: None, partition_epoch: -1 }
    }
}

/// The newest removals that this node has replayed. Snapshots carry them from format level 2 on.
///
/// An entry proves that the removal was committed. A missing entry proves nothing: how far the history reaches back
/// differs between nodes. For that reason no controller decision may depend on it, and it is left out when images are
/// compared.
#[derive(Clone, Debug, Default)]
pub struct RemovalHistory {
    entries: OrderedMap<Removal, ()>,
    by_age: OrderedMap<u64, Removal>,
    next_sequence: u64,
}

impl PartialEq for RemovalHistory {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for RemovalHistory {}

impl RemovalHistory {
    /// Whether the topic was deleted, or the partition was reassigned away from `broker`, after `earlier`.
    pub fn removed_since(&self, earlier: &Self, topic_id: Uuid, partition: i32, broker: i32) -> bool {
        [None, Some((partition, broker))]
            .into_iter()
            .any(|replica| self.latest_epoch(topic_id, replica) > earlier.latest_epoch(topic_id, replica))
    }

    fn latest_epoch(&self, topic_id: Uuid, replica: Option<(i32, i32)>) -> Option<i32> {
        let first = Removal { topic_id, replica, partition_epoch: i32::MIN };
        let following = self.entries.range_from(&first).map(|(removal, ())| removal);
        let matching = following.take_while(|removal| (removal.topic_id, removal.replica) == (topic_id, replica));
        matching.map(|removal| removal.partition_epoch).max()
    }

    /// All removals, oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Removal> + '_ {
        self.by_age.values()
    }

    pub(crate) fn add(&mut self, removal: Removal) {
        if self.entries.insert(removal, ()).is_some() {
            return;
        }
        self.by_age.insert(self.next_sequence, removal);
        let expired = self.next_sequence.checked_sub(MAX_REMOVALS as u64);
        if let Some(oldest) = expired.and_then(|sequence| self.by_age.remove(&sequence)) {
            self.entries.remove(&oldest);
        }
        self.next_sequence += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_is_evidence_for_its_own_replica_once() {
        let (topic_id, empty) = (Uuid::from_u128(500), RemovalHistory::default());
        let mut first = empty.clone();
        first.add(Removal { topic_id, replica: Some((0, 1)), partition_epoch: 4 });
        assert!(first.removed_since(&empty, topic_id, 0, 1));
        assert!(!first.removed_since(&empty, topic_id, 1, 1));
        assert!(!first.removed_since(&empty, topic_id, 0, 2));
        assert!(!first.removed_since(&empty, Uuid::from_u128(499), 0, 1));
        assert!(!first.removed_since(&first, topic_id, 0, 1));
        let mut second = first.clone();
        second.add(Removal { topic_id, replica: Some((0, 1)), partition_epoch: 9 });
        assert!(second.removed_since(&first, topic_id, 0, 1));
        assert!(!first.removed_since(&second, topic_id, 0, 1));
    }

    #[test]
    fn the_oldest_removal_is_dropped_at_the_bound() {
        let mut history = RemovalHistory::default();
        (0..=MAX_REMOVALS as u128).for_each(|id| history.add(Removal::topic(Uuid::from_u128(id))));
        assert_eq!((history.entries.len(), history.by_age.len()), (MAX_REMOVALS, MAX_REMOVALS));
        let has = |id| history.removed_since(&RemovalHistory::default(), Uuid::from_u128(id), 0, 1);
        assert_eq!((has(0), has(1)), (false, true));
    }
}
