//! Chooses the replica from which a consumer with `client.rack` reads (KIP-392).
//!
//! The leader selects as Kafka's `RackAwareReplicaSelector` does. Unlike in Kafka, a follower also sends consumers
//! back, by naming the leader as their preferred replica. After an error, franz-go would stay with the follower.

use std::time::Duration;

use goatq_metadata::balance::takes_consumers;
use goatq_metadata::format::Gate;
use goatq_partition::Partition;
use goatq_partition::replication::leader::FollowerState;

use crate::RequestContext;

/// The least time that a fetch takes if a follower sends it back. The leader may still choose that follower, and the
/// client must not spin between the two.
pub(super) const RETURN_DELAY: Duration = Duration::from_millis(100);

/// Returns the replica to which this one redirects a consumer in `rack` that fetches at `offset`.
pub(super) fn preferred_replica(cx: &RequestContext, partition: &Partition, offset: i64, rack: &str) -> Option<i32> {
    if !partition.is_leader() {
        return partition.leader_to_return_to();
    }
    let image = cx.node.image();
    if !cx.node.config.current().replication.rack_aware.unwrap_or_else(|| image.features.allows(Gate::RackReads)) {
        return None;
    }
    let rack_of = |node| image.brokers.get(node)?.rack.as_deref();
    // First, because the followers' state is behind the lock that appends hold.
    if rack_of(cx.node.id) == Some(rack) || !image.brokers.iter().any(|broker| broker.rack.as_deref() == Some(rack)) {
        return None;
    }
    let is_reachable = |node| image.brokers.get(node).is_some_and(|it| it.endpoint(&cx.connection.listener).is_some());
    // Each replica applies retention by itself, but all can read the object store.
    let is_tiered = offset < partition.local_start_offset();
    let mut followers = partition.readable_followers(offset);
    followers.retain(|it| {
        (is_tiered || it.log_start <= offset) && takes_consumers(&image, it.node) && is_reachable(it.node)
    });
    select_replica(rack, &followers, rack_of)
}

/// Selects the follower for a consumer in `rack`. The highest log end offset wins, then the most recent catch-up time.
fn select_replica<'a>(
    rack: &str,
    followers: &[FollowerState],
    rack_of: impl Fn(i32) -> Option<&'a str>,
) -> Option<i32> {
    let same_rack = followers.iter().filter(|follower| rack_of(follower.node) == Some(rack));
    // Ties go to the lower broker id.
    same_rack
        .max_by_key(|follower| (follower.end, follower.caught_up, std::cmp::Reverse(follower.node)))
        .map(|follower| follower.node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follower(node: i32, end: i64, caught_up: u64) -> FollowerState {
        FollowerState { node, log_start: 0, end, caught_up: Some(Duration::from_secs(caught_up)) }
    }

    #[test]
    fn consumers_read_in_their_own_rack() {
        let racks = |node| [None, Some("a"), Some("b"), Some("b"), Some("c")][usize::try_from(node).unwrap()];
        let followers = [follower(2, 10, 1), follower(3, 10, 2), follower(4, 9, 3)];
        assert_eq!(select_replica("d", &followers, racks), None, "no replica is in the rack");
        assert_eq!(select_replica("c", &followers, racks), Some(4));
        assert_eq!(select_replica("b", &followers, racks), Some(3), "the most recently caught-up follower wins");
        assert_eq!(select_replica("b", &[follower(2, 10, 1), follower(3, 10, 1)], racks), Some(2));
        assert_eq!(
            select_replica("b", &[follower(2, 11, 1), follower(3, 10, 2)], racks),
            Some(2),
            "the highest log end offset wins"
        );
        assert_eq!(select_replica("b", &[], racks), None);
    }
}
