//! Pure rules for changing the voter set (KIP-853).
//!
//! A voter is identified by node id and log directory, because its votes are stored on that disk. A node must catch up
//! as an observer before it becomes a voter. Voters change one at a time, so any old majority overlaps any new
//! majority.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::Membership;

/// Why a voter change was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub enum VoterError {
    /// The request is for another cluster.
    #[error("The given id {given:?} does not match the cluster id {expected:?}.")]
    Cluster {
        /// The id of this cluster.
        expected: ByteString,
        /// The id given.
        given: ByteString,
    },
    /// The cluster has a static voter set.
    #[error("The voters cannot be changed because the feature kraft.version is 0.")]
    Unsupported,
    /// The node id is negative or the directory id is missing.
    #[error("A voter needs a non-negative node id and a valid log directory id.")]
    Invalid,
    /// The node is already a voter.
    #[error("Node {0} is already a voter.")]
    Duplicate(i32),
    /// No voter has that node id and directory id.
    #[error("Node {id} with log directory {directory} is not a voter.")]
    NotFound {
        /// The node.
        id: i32,
        /// The directory.
        directory: Uuid,
    },
    /// The last voter cannot be removed.
    #[error("Node {0} is the only voter and cannot be removed.")]
    Last(i32),
    /// The node is not an observer or has not caught up.
    #[error(
        "Node {id} with log directory {directory} has not caught up with the metadata log: it must be running as \
         an observer before it can become a voter."
    )]
    Lagging {
        /// The node.
        id: i32,
        /// The directory.
        directory: Uuid,
    },
    /// Another change is in progress.
    #[error("Another voter change is in progress.")]
    Busy,
    /// There is no such node.
    #[error("Node {0} is not a member of the quorum.")]
    Unknown(i32),
    /// The node is still running or is a voter. For the removal of a voter: the others have no majority without it.
    #[error("Node {0} is a voter or is still running: remove it from the voters and stop it first.")]
    InUse(i32),
}

fn to_raft_id(id: i32) -> Result<u64, VoterError> {
    u64::try_from(id).map_err(|_| VoterError::Invalid)
}

fn validate(id: i32, directory: Uuid) -> Result<u64, VoterError> {
    if directory.is_reserved() { Err(VoterError::Invalid) } else { to_raft_id(id) }
}

fn is_voter(membership: &Membership, id: u64) -> bool {
    membership.voter_ids().any(|voter| voter == id)
}

/// Checks that node `id` may become a voter. `caught_up` is whether it has all committed entries.
///
/// # Errors
/// Only [`VoterError::Lagging`] is retriable.
pub(crate) fn add(membership: &Membership, id: i32, directory: Uuid, caught_up: bool) -> Result<u64, VoterError> {
    let raft_id = validate(id, directory)?;
    if is_voter(membership, raft_id) {
        return Err(VoterError::Duplicate(id));
    }
    let is_observer = membership.get_node(&raft_id).is_some_and(|node| node.directory_id == directory);
    if is_observer && caught_up { Ok(raft_id) } else { Err(VoterError::Lagging { id, directory }) }
}

/// Checks that voter `id` may be removed.
///
/// # Errors
/// See [`VoterError`].
pub(crate) fn remove(membership: &Membership, id: i32, directory: Uuid) -> Result<u64, VoterError> {
    let raft_id = to_raft_id(id)?;
    // A voter that stopped before it announced its directory has the zero id.
    let known = membership.get_node(&raft_id).is_some_and(|node| node.directory_id == directory);
    if !known || !is_voter(membership, raft_id) {
        validate(id, directory)?;
        return Err(VoterError::NotFound { id, directory });
    }
    if membership.voter_ids().count() > 1 { Ok(raft_id) } else { Err(VoterError::Last(id)) }
}

/// Whether the voters other than `removed` have a majority among themselves, given the nodes that respond.
pub(crate) fn has_majority_without(membership: &Membership, removed: u64, responds: impl Fn(u64) -> bool) -> bool {
    let others: Vec<_> = membership.voter_ids().filter(|id| *id != removed).collect();
    others.iter().filter(|id| responds(**id)).count() * 2 > others.len()
}

/// Checks that observer `id` may be removed. A `recently_active` node still needs the metadata and cannot be.
///
/// # Errors
/// See [`VoterError`].
pub(crate) fn forget(membership: &Membership, id: i32, recently_active: bool) -> Result<u64, VoterError> {
    let raft_id = to_raft_id(id)?;
    if membership.get_node(&raft_id).is_none() {
        return Err(VoterError::Unknown(id));
    }
    if recently_active || is_voter(membership, raft_id) { Err(VoterError::InUse(id)) } else { Ok(raft_id) }
}

/// Whether the configured voters that are not actual voters form a majority of the config, and so could bootstrap a
/// second quorum.
pub(crate) fn could_split(known: &BTreeSet<u64>, configured: &BTreeSet<u64>) -> bool {
    !known.is_empty() && configured.difference(known).count() * 2 > configured.len()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::QuorumNode;

    fn directory(id: u128) -> Uuid {
        Uuid::from_u128(1_000 + id)
    }

    /// Builds a membership with these voters and observers 8 and 9.
    fn membership(voters: &[u64]) -> Membership {
        let node = |id: u64| (id, QuorumNode { directory_id: directory(id.into()), endpoints: Vec::new() });
        let nodes: BTreeMap<_, _> = voters.iter().copied().chain([8, 9]).map(node).collect();
        Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap()
    }

    #[test]
    fn caught_up_observer_can_become_a_voter() {
        let three = membership(&[1, 2, 3]);
        let lagging = |id, dir| Err(VoterError::Lagging { id, directory: directory(dir) });
        let cases = [
            (8, 8, true, Ok(8)),
            (8, 8, false, lagging(8, 8)),
            (8, 9, true, lagging(8, 9)),
            (7, 7, true, lagging(7, 7)),
            (1, 1, true, Err(VoterError::Duplicate(1))),
            (1, 77, true, Err(VoterError::Duplicate(1))),
            (-1, 8, true, Err(VoterError::Invalid)),
        ];
        for (id, dir, caught_up, expected) in cases {
            assert_eq!(add(&three, id, directory(dir), caught_up), expected, "node {id} with {dir}");
        }
        assert_eq!(add(&three, 8, Uuid::ZERO, true), Err(VoterError::Invalid));
    }

    #[test]
    fn removing_a_voter_requires_its_directory_id() {
        let (three, one) = (membership(&[1, 2, 3]), membership(&[1]));
        let missing = |id, dir| Err(VoterError::NotFound { id, directory: directory(dir) });
        assert_eq!(remove(&three, 2, directory(2)), Ok(2));
        assert_eq!(remove(&three, 2, directory(3)), missing(2, 3));
        assert_eq!(remove(&three, 8, directory(8)), missing(8, 8));
        assert_eq!(remove(&three, 7, directory(7)), missing(7, 7));
        assert_eq!(remove(&three, 2, Uuid::ZERO), Err(VoterError::Invalid));
        assert_eq!(remove(&one, 1, directory(1)), Err(VoterError::Last(1)));
    }

    #[test]
    fn a_voter_that_never_announced_its_directory_can_be_removed() {
        let nodes = BTreeMap::from([1, 2].map(|id| (id, QuorumNode::default())));
        let two = Membership::new(vec![[1, 2].into()], nodes).unwrap();
        assert_eq!(remove(&two, 2, Uuid::ZERO), Ok(2));
    }

    #[test]
    fn only_inactive_observers_can_be_forgotten() {
        let three = membership(&[1, 2, 3]);
        assert_eq!(forget(&three, 8, false), Ok(8));
        assert_eq!(forget(&three, 8, true), Err(VoterError::InUse(8)));
        assert_eq!(forget(&three, 1, false), Err(VoterError::InUse(1)));
        assert_eq!(forget(&three, 7, false), Err(VoterError::Unknown(7)));
        assert_eq!(forget(&three, -7, false), Err(VoterError::Invalid));
    }

    #[test]
    fn configured_majority_of_non_voters_could_split_the_cluster() {
        let cases: [(&[u64], &[u64], bool); 8] = [
            (&[1], &[1, 2, 3], true),
            (&[1, 2, 3], &[4, 5, 6], true),
            (&[1, 2], &[1, 2, 3], false),
            (&[1, 2, 3, 4], &[1, 2, 3], false),
            (&[1, 2, 4], &[1, 2, 3], false),
            (&[1, 2], &[1], false),
            (&[1, 2], &[], false),
            (&[], &[1, 2, 3], false),
        ];
        for (known, configured, expected) in cases {
            let set = |ids: &[u64]| ids.iter().copied().collect();
            assert_eq!(could_split(&set(known), &set(configured)), expected, "{known:?} {configured:?}");
        }
    }
}
