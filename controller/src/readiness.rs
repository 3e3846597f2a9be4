//! Decides whether a node that has started counts in the quorum again, so that a rolling restart may stop the next.

use std::time::Duration;

use goatq_protocol::Uuid;

use crate::service::QuorumStatus;

/// What a node that has started knows about itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Starter {
    pub(crate) id: i32,
    pub(crate) directory_id: Uuid,
    pub(crate) is_controller: bool,
    /// Whether it adds itself to the voters.
    pub(crate) auto_join: bool,
    pub(crate) applied_index: i64,
}

/// What the node is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Awaited {
    #[error("waiting for a metadata quorum")]
    Quorum,
    #[error("waiting for metadata from the active controller (node {0})")]
    Metadata(i32),
    #[error("waiting for a vote in the metadata quorum")]
    Vote,
    #[error("waiting for voter {0} to reach this node; if its address is new, DNS caches may still have the old one")]
    Voter(i32),
}

/// Takes the leader's status. Returns the other voters that must reach the node: those that responded to the leader
/// within `recent`. A voter that is down does not keep the others from becoming ready.
pub(crate) fn voters_to_ask(node: Starter, leader: &QuorumStatus, recent: Duration) -> Result<Vec<i32>, Awaited> {
    let is_heard = |id: &i32| leader.heard_ms.get(id).is_some_and(|ago| Duration::from_millis(*ago) < recent);
    let mut running: Vec<i32> =
        leader.voters.keys().copied().filter(|id| *id == leader.node_id || is_heard(id)).collect();
    if running.len() * 2 <= leader.voters.len() {
        return Err(Awaited::Quorum);
    }
    if node.applied_index < leader.applied_index {
        return Err(Awaited::Metadata(leader.node_id));
    }
    let lacks_vote = match leader.voters.get(&node.id) {
        Some(listed) => !listed.directory_id.is_zero() && listed.directory_id != node.directory_id,
        // A pending voter is a learner with the zero directory id.
        None => node.auto_join || leader.learners.get(&node.id).is_some_and(|listed| listed.directory_id.is_zero()),
    };
    if node.is_controller && lacks_vote {
        return Err(Awaited::Vote);
    }
    running.retain(|id| *id != node.id);
    Ok(running)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::QuorumNode;

    #[test]
    fn a_node_needs_the_quorum_its_metadata_its_vote_and_every_running_voter() {
        let listed = |id: i32, disk| (id, QuorumNode { directory_id: Uuid::from_u128(disk), endpoints: Vec::new() });
        let ask = |node, heard_ms: &[(i32, u64)]| {
            let leader = QuorumStatus {
                node_id: 1,
                voters: [listed(1, 101), listed(2, 102), listed(3, 103)].into(),
                learners: [listed(4, 104), listed(5, 0)].into(),
                applied_index: 9,
                heard_ms: heard_ms.iter().copied().collect(),
                ..QuorumStatus::default()
            };
            voters_to_ask(node, &leader, Duration::from_secs(5))
        };
        let node = |id, disk| Starter {
            id,
            directory_id: Uuid::from_u128(disk),
            is_controller: true,
            auto_join: false,
            applied_index: 9,
        };
        let all = &[(2, 0), (3, 0)];
        assert_eq!(ask(node(2, 102), all), Ok(vec![1, 3]));
        assert_eq!(ask(node(2, 102), &[(2, 0), (3, 5_000)]), Ok(vec![1]));
        assert_eq!(ask(node(1, 101), &[(4, 0)]), Err(Awaited::Quorum));
        assert_eq!(ask(Starter { applied_index: 8, ..node(2, 102) }, all), Err(Awaited::Metadata(1)));
        assert_eq!(ask(node(4, 104), all), Ok(vec![1, 2, 3]));
        for without_vote in [node(2, 999), node(5, 105), Starter { auto_join: true, ..node(4, 104) }] {
            assert_eq!(ask(without_vote, all), Err(Awaited::Vote));
        }
        assert_eq!(ask(Starter { is_controller: false, ..node(5, 105) }, all), Ok(vec![1, 2, 3]));
    }
}
