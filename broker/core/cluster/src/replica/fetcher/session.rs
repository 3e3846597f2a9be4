//! The follower's side of a fetch session with one leader (KIP-227). Tracks what the leader has cached and what must be
//! resent. Does no I/O.

use std::collections::BTreeMap;

use goatq_partition::fetch::session::{INITIAL_EPOCH, NO_SESSION, next_epoch};
use goatq_partition::replication::follower::FetchPosition;
use goatq_protocol::PartitionId;

/// The session-related fields of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SessionDelta {
    /// Session id.
    pub(super) id: i32,
    /// Session epoch.
    pub(super) epoch: i32,
    /// Partitions that are new or whose position changed.
    pub(super) partitions: Vec<(PartitionId, FetchPosition)>,
    /// Partitions to remove from the session.
    pub(super) forgotten: Vec<PartitionId>,
}

/// A session with one leader, on one connection.
#[derive(Debug, Default)]
pub(super) struct FetchSession {
    id: i32,
    epoch: i32,
    /// The positions last requested, which the leader has cached.
    known: BTreeMap<PartitionId, FetchPosition>,
}

impl FetchSession {
    /// Builds the next request so that the session holds exactly these partitions.
    pub(super) fn next_request(&mut self, positions: BTreeMap<PartitionId, FetchPosition>) -> SessionDelta {
        if self.is_new() {
            self.known.clear();
        }
        let known: Vec<_> = self.known.keys().copied().collect();
        self.update(known, positions)
    }

    /// Builds the next request from the `visited` partitions alone. Those without a position leave the session.
    pub(super) fn update(
        &mut self,
        visited: impl IntoIterator<Item = PartitionId>,
        positions: BTreeMap<PartitionId, FetchPosition>,
    ) -> SessionDelta {
        let absent = visited.into_iter().filter(|key| !positions.contains_key(key));
        let forgotten = absent.filter(|key| self.known.remove(key).is_some()).collect();
        let changed =
            positions.into_iter().filter(|(key, position)| self.known.insert(*key, *position) != Some(*position));
        let partitions = changed.collect();
        SessionDelta { id: self.id, epoch: self.epoch, partitions, forgotten }
    }

    /// Returns whether the next request must list all partitions.
    pub(super) fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH
    }

    /// Makes the next request list this partition even if its position has not changed.
    pub(super) fn resend(&mut self, key: PartitionId) {
        self.known.remove(&key);
    }

    /// Returns the position last requested for a partition.
    pub(super) fn requested(&self, key: PartitionId) -> Option<FetchPosition> {
        self.known.get(&key).copied()
    }

    /// Handles the session id in a response: either the session continues, or the next request must be a full one.
    pub(super) fn on_response(&mut self, id: i32) {
        self.id = id;
        self.epoch = if id == NO_SESSION { INITIAL_EPOCH } else { next_epoch(self.epoch) };
    }

    /// Makes the next request open a new session and close the old one, if the leader still has it.
    pub(super) fn reset(&mut self) {
        self.epoch = INITIAL_EPOCH;
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    fn at(offset: i64) -> FetchPosition {
        FetchPosition { leader_epoch: 1, offset, last_epoch: 1, log_start: 0 }
    }

    fn key(index: i32) -> PartitionId {
        (Uuid::from_u128(7), index)
    }

    #[test]
    fn only_changes_are_sent() {
        let mut session = FetchSession::default();
        let first = session.next_request([(key(0), at(5)), (key(1), at(6))].into());
        assert_eq!((first.id, first.epoch, first.partitions.len()), (0, 0, 2));
        session.on_response(77);
        let second = session.next_request([(key(0), at(5)), (key(1), at(9)), (key(2), at(1))].into());
        assert_eq!((second.id, second.epoch, second.forgotten.len()), (77, 1, 0));
        assert_eq!(second.partitions, [(key(1), at(9)), (key(2), at(1))]);
        assert_eq!(session.requested(key(0)), Some(at(5)));
        session.on_response(77);
        let third = session.next_request([(key(2), at(1))].into());
        assert_eq!((third.epoch, third.partitions.len(), third.forgotten), (2, 0, vec![key(0), key(1)]));
        assert_eq!(session.requested(key(0)), None);
    }

    #[test]
    fn an_update_keeps_the_partitions_that_it_does_not_visit() {
        let mut session = FetchSession::default();
        session.next_request([(key(0), at(5)), (key(1), at(6)), (key(2), at(7))].into());
        session.on_response(77);
        let delta = session.update([key(1), key(2), key(3)], [(key(1), at(9))].into());
        assert_eq!((delta.partitions, delta.forgotten), (vec![(key(1), at(9))], vec![key(2)]));
        assert_eq!((session.requested(key(0)), session.requested(key(2))), (Some(at(5)), None));
    }

    #[test]
    fn lost_session_is_recreated() {
        let mut session = FetchSession::default();
        session.next_request([(key(0), at(5))].into());
        session.on_response(77);
        session.next_request([(key(0), at(5))].into());
        session.reset();
        let again = session.next_request([(key(0), at(5))].into());
        assert_eq!((again.id, again.epoch, again.partitions.len()), (77, 0, 1));
        // The leader's session cache is full.
        session.on_response(0);
        let full = session.next_request([(key(0), at(5))].into());
        assert_eq!((full.id, full.epoch, full.partitions.len()), (0, 0, 1));
    }
}
