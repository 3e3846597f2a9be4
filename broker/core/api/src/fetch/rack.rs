//! Preferred read replica selection (KIP-392), following Kafka's `RackAwareReplicaSelector`. Pure logic with no I/O.

use goatq_partition::replication::leader::FollowerState;

/// Selects the follower for a consumer in `rack`. Returns `None`, meaning the leader, if the leader is in that rack or
/// no replica is. Within the rack, the highest log end offset wins, then the most recent catch-up time.
pub(super) fn select_replica<'a>(
    rack: &str,
    leader: i32,
    followers: &[FollowerState],
    rack_of: impl Fn(i32) -> Option<&'a str>,
) -> Option<i32> {
    let is_in_rack = |node: i32| rack_of(node) == Some(rack);
    if is_in_rack(leader) {
        return None;
    }
    let same_rack = followers.iter().filter(|follower| is_in_rack(follower.node));
    // Ties go to the lower broker id.
    same_rack
        .max_by_key(|follower| (follower.end, follower.caught_up, std::cmp::Reverse(follower.node)))
        .map(|follower| follower.node)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn follower(node: i32, end: i64, caught_up: u64) -> FollowerState {
        FollowerState { node, end, caught_up: Some(Duration::from_secs(caught_up)) }
    }

    #[test]
    fn consumers_read_in_their_own_rack() {
        let racks = |node| [None, Some("a"), Some("b"), Some("b"), Some("c")][usize::try_from(node).unwrap()];
        let followers = [follower(2, 10, 1), follower(3, 10, 2), follower(4, 9, 3)];
        assert_eq!(select_replica("a", 1, &followers, racks), None, "the leader is in the rack");
        assert_eq!(select_replica("d", 1, &followers, racks), None, "no replica is in the rack");
        assert_eq!(select_replica("c", 1, &followers, racks), Some(4));
        assert_eq!(select_replica("b", 1, &followers, racks), Some(3), "the most recently caught-up follower wins");
        assert_eq!(select_replica("b", 1, &[follower(2, 10, 1), follower(3, 10, 1)], racks), Some(2));
        assert_eq!(
            select_replica("b", 1, &[follower(2, 11, 1), follower(3, 10, 2)], racks),
            Some(2),
            "the highest log end offset wins"
        );
        assert_eq!(select_replica("b", 0, &[], racks), None);
    }
}
