//! Pure rules for admitting nodes to the quorum.
//!
//! A node ID is tied to a log directory. A voter that returns with a different directory has lost its votes and the
//! entries that it acknowledged, so it may vote again only after it has copied the log as a learner. A non-voter may
//! rejoin with an empty disk.

use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::{Membership, QuorumNode};

/// Maximum number of observers (Raft learners).
pub(crate) const MAX_LEARNERS: usize = 10_000;

/// The action for a node that announces its endpoints and directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The membership is already up to date.
    Known,
    /// Add the node as an observer.
    Add,
    /// Update the node's endpoints or directory.
    Update,
}

fn describe_directory(given: Uuid, expected: Uuid) -> String {
    if given == expected { "a copy of that directory".to_owned() } else { format!("log directory {given}") }
}

/// Why a node was not admitted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum Refusal {
    /// Another process runs with the same id, or a voter has a different disk.
    #[error(
        "node {node} has log directory {expected}, but this node uses the same node.id with {}. Give it a node.id of its \
         own and new log directories. To replace the other node, stop it first; a voter's replacement needs the \
         controller role",
        describe_directory(*.given, *.expected)
    )]
    SwappedDisk {
        /// The node.
        node: i32,
        /// The directory id in the membership.
        expected: Uuid,
        /// The directory id that the node presented.
        given: Uuid,
    },
    /// The disk belongs to another node.
    #[error("node {node} presented log directory {directory}, which belongs to node {other}")]
    ForeignDisk {
        /// The node.
        node: i32,
        /// The directory.
        directory: Uuid,
        /// The node that owns the directory.
        other: i32,
    },
    /// The node id is negative.
    #[error("{0} is not a valid node id")]
    Id(i32),
    /// The observer limit was reached.
    #[error("the quorum already has the maximum of {MAX_LEARNERS} observers")]
    TooMany,
}

fn to_node_id(id: u64) -> i32 {
    i32::try_from(id).unwrap_or(i32::MAX)
}

/// Decides how to admit node `id`, which announced itself as `node`.
///
/// # Errors
/// See [`Refusal`].
pub(crate) fn admit(membership: &Membership, id: i32, node: &QuorumNode) -> Result<Admission, Refusal> {
    let raft_id = u64::try_from(id).map_err(|_| Refusal::Id(id))?;
    let directory = node.directory_id;
    if directory.is_reserved() {
        return Err(Refusal::SwappedDisk { node: id, expected: Uuid::ZERO, given: directory });
    }
    if let Some((other, _)) =
        membership.nodes().find(|(other, known)| **other != raft_id && known.directory_id == directory)
    {
        return Err(Refusal::ForeignDisk { node: id, directory, other: to_node_id(*other) });
    }
    let Some(known) = membership.get_node(&raft_id) else {
        let has_capacity = membership.non_write_voter_ids().count() < MAX_LEARNERS;
        return if has_capacity { Ok(Admission::Add) } else { Err(Refusal::TooMany) };
    };
    let is_voter = membership.voter_ids().any(|voter| voter == raft_id);
    let directory_changed = !known.directory_id.is_zero() && known.directory_id != directory;
    if directory_changed && is_voter {
        return Err(Refusal::SwappedDisk { node: id, expected: known.directory_id, given: directory });
    }
    Ok(if known == node { Admission::Known } else { Admission::Update })
}

/// Whether a node has lost its vote with its disk, or in a recovery, and gets it back once it has caught up.
///
/// The membership lists such a node as a learner with the zero directory id; every other learner has a real one.
pub(crate) fn is_pending_voter(membership: &Membership, id: u64) -> bool {
    membership.get_node(&id).is_some_and(|node| node.directory_id.is_zero())
        && !membership.voter_ids().any(|voter| voter == id)
}

/// A step by which a controller with a new disk regains its vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RejoinStep {
    /// Turn the voter into a pending voter.
    Demote,
    /// Record the new address of the pending voter, so that the leader can replicate to it.
    UpdateEndpoints,
    /// Restore the vote once the node has caught up.
    Promote,
}

/// Returns the next step for controller `id`, or `None` if it has no vote to regain.
pub(crate) fn rejoin_step(membership: &Membership, id: i32, node: &QuorumNode) -> Option<RejoinStep> {
    let raft_id = u64::try_from(id).ok()?;
    match admit(membership, id, node) {
        Err(Refusal::SwappedDisk { expected, .. }) if !expected.is_zero() => Some(RejoinStep::Demote),
        Ok(_) if is_pending_voter(membership, raft_id) => {
            let moved = membership.get_node(&raft_id)?.endpoints != node.endpoints;
            Some(if moved { RejoinStep::UpdateEndpoints } else { RejoinStep::Promote })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn node(directory: u128) -> QuorumNode {
        QuorumNode { directory_id: Uuid::from_u128(directory), endpoints: Vec::new() }
    }

    /// Voter 1 whose disk is known, voter 2 whose disk is not, learner 3.
    fn membership() -> Membership {
        let nodes = BTreeMap::from([(1, node(1_001)), (2, QuorumNode::default()), (3, node(1_003))]);
        Membership::new(vec![[1, 2].into()], nodes).unwrap()
    }

    #[test]
    fn nodes_are_identified_by_directory_id() {
        let swapped = |expected, given| {
            Err(Refusal::SwappedDisk { node: 1, expected: Uuid::from_u128(expected), given: Uuid::from_u128(given) })
        };
        let foreign =
            |node, directory, other| Err(Refusal::ForeignDisk { node, directory: Uuid::from_u128(directory), other });
        let cases = [
            (1, 1_001, Ok(Admission::Known)),
            (1, 1_099, swapped(1_001, 1_099)),
            (1, 1_003, foreign(1, 1_003, 3)),
            (2, 1_002, Ok(Admission::Update)),
            (2, 1_001, foreign(2, 1_001, 1)),
            (3, 1_003, Ok(Admission::Known)),
            (3, 1_033, Ok(Admission::Update)),
            (4, 1_004, Ok(Admission::Add)),
            (4, 1_003, foreign(4, 1_003, 3)),
            (-1, 1_004, Err(Refusal::Id(-1))),
            (1, 7, swapped(0, 7)),
        ];
        for (id, directory, expected) in cases {
            assert_eq!(admit(&membership(), id, &node(directory)), expected, "node {id} with {directory}");
        }
    }
}
