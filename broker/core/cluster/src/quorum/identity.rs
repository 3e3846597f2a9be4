//! Pure checks of the identities that two nodes exchange in the handshake.
//!
//! The cluster id, node id and directory id must match what is expected. These checks catch configuration mistakes;
//! [`access`](super::access) decides who may act as a node.

use goatq_protocol::Uuid;

/// The identity that a node claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The cluster id.
    pub cluster_id: String,
    /// `node.id`.
    pub node_id: i32,
    /// The id of the metadata log directory. A node with a different disk counts as a different node.
    pub directory_id: Uuid,
}

/// Why the identity check failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum IdentityError {
    /// The nodes belong to different clusters.
    #[error("INCONSISTENT_CLUSTER_ID: node {node} belongs to cluster {given}, but this is cluster {expected}")]
    Cluster {
        /// The other node.
        node: i32,
        /// The other node's cluster id.
        given: String,
        /// This node's cluster id.
        expected: String,
    },
    /// Both nodes have the same id.
    #[error("another node has the id {0}, the same as this node: each node needs a unique node.id")]
    SameId(i32),
    /// The address belongs to a different node than configured.
    #[error("expected node {expected} at this address, but found node {given}")]
    OtherNode {
        /// The expected node id.
        expected: i32,
        /// The actual node id.
        given: i32,
    },
    /// The node's disk was swapped, wiped, or restored from a copy of another disk.
    #[error(
        "INVALID_VOTER_KEY: node {node} is registered with log directory {expected}, but presented {given}: its \
         disk was swapped or wiped"
    )]
    OtherDisk {
        /// The other node.
        node: i32,
        /// The registered directory id.
        expected: Uuid,
        /// The presented directory id.
        given: Uuid,
    },
}

/// Checks the peer's identity against this node's, the expected node id (if known), and the peer's registered directory
/// id (zero if none).
///
/// # Errors
/// See [`IdentityError`].
pub(crate) fn check(
    own: &Identity,
    other: &Identity,
    expected_id: Option<i32>,
    known: Uuid,
) -> Result<(), IdentityError> {
    let node = other.node_id;
    if other.cluster_id != own.cluster_id {
        let given = other.cluster_id.clone();
        let expected = own.cluster_id.clone();
        return Err(IdentityError::Cluster { node, given, expected });
    }
    if let Some(expected) = expected_id
        && expected != node
    {
        return Err(IdentityError::OtherNode { expected, given: node });
    }
    if node == own.node_id {
        return Err(IdentityError::SameId(node));
    }
    if !known.is_zero() && known != other.directory_id {
        return Err(IdentityError::OtherDisk { node, expected: known, given: other.directory_id });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mismatched_identities_are_rejected() {
        let identity = |cluster: &str, node_id, directory| Identity {
            cluster_id: cluster.to_owned(),
            node_id,
            directory_id: Uuid::from_u128(directory),
        };
        let own = identity("goats", 1, 1_001);
        let known = Uuid::from_u128(1_002);
        let message =
            |other, expected_id, known| check(&own, &other, expected_id, known).err().map(|error| error.to_string());
        assert_eq!(message(identity("goats", 2, 1_002), Some(2), known), None);
        assert_eq!(message(identity("goats", 2, 1_009), None, Uuid::ZERO), None);
        for (other, expected_id, known, prefix) in [
            (identity("sheep", 2, 1_002), Some(2), known, "INCONSISTENT_CLUSTER_ID: node 2 belongs to cluster sheep"),
            (identity("goats", 3, 1_003), Some(2), known, "expected node 2 at this address, but found node 3"),
            (identity("goats", 1, 1_009), None, Uuid::ZERO, "another node has the id 1"),
            (identity("goats", 2, 1_009), Some(2), known, "INVALID_VOTER_KEY: node 2 is registered with log directory"),
        ] {
            assert!(
                message(other.clone(), expected_id, known).is_some_and(|message| message.starts_with(prefix)),
                "{other:?}"
            );
        }
    }
}
