//! Quorum membership and its encoding in entries and snapshots.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    fmt,
};

use bytes::Bytes;
use goatq_metadata::{
    image::{Endpoint, SecurityProtocol},
    record::EndpointPart,
};
use goatq_protocol::{
    Uuid,
    wire::{DecodeError, EncodeError, Message, Versioned},
};
use openraft::{
    ChangeMembers,
    membership::{RaftMembership, RaftMembershipEdit, errors::MembershipError},
};
use serde::{Deserialize, Serialize};

use super::Membership;

/// A node of the quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumNode {
    /// Id of the log directory that holds its metadata log; zero when it is not known yet.
    pub directory_id: Uuid,
    /// The controller listener endpoints.
    pub endpoints: Vec<Endpoint>,
}

/// A change of the membership that takes new voters only as far as a joint configuration. Any further change of the
/// voters, also an empty one, ends that.
///
/// Openraft would add or remove one voter in a single step. One of two voters could then commit without the other,
/// which would go on telling a damaged node that it has every committed entry.
#[derive(Debug)]
pub struct JointChange(pub ChangeMembers<u64, QuorumNode>);

impl fmt::Display for JointChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl RaftMembershipEdit<Membership> for JointChange {
    type Error = Infallible;

    fn apply(self, current: &Membership, retain: bool) -> Result<Membership, MembershipError<u64, Infallible>> {
        let goal = self.0.apply(current, retain)?;
        let has_new_voters = goal.get_joint_config().last() != current.get_joint_config().last();
        Ok(if has_new_voters { current.joint_with(&goal) } else { goal })
    }
}

/// Why a membership could not be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipFault {
    /// The message is malformed.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// The message has invalid content.
    #[error("{0}")]
    Invalid(String),
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
struct MembershipValue {
    configs: Vec<ConfigPart>,
    nodes: Vec<NodePart>,
}

#[derive(Debug, Clone, PartialEq, Message)]
struct ConfigPart {
    voters: Vec<i64>,
}

#[derive(Debug, Clone, PartialEq, Message)]
struct NodePart {
    id: i64,
    directory_id: Uuid,
    endpoints: Vec<EndpointPart>,
}

/// Encodes a membership.
pub(crate) fn encode(membership: &Membership) -> Result<Bytes, EncodeError> {
    let configs = membership
        .get_joint_config()
        .iter()
        .map(|voters| ConfigPart { voters: voters.iter().map(|id| id.cast_signed()).collect() })
        .collect();
    let nodes = membership
        .nodes()
        .map(|(id, node)| NodePart {
            id: id.cast_signed(),
            directory_id: node.directory_id,
            endpoints: node.endpoints.iter().map(endpoint_part).collect(),
        })
        .collect();
    MembershipValue { configs, nodes }.to_bytes(0)
}

/// Decodes the output of [`encode`].
pub(crate) fn decode(bytes: Bytes) -> Result<Membership, MembershipFault> {
    let value = MembershipValue::from_bytes(bytes, 0)?;
    let configs: Vec<BTreeSet<u64>> =
        value.configs.iter().map(|config| config.voters.iter().map(|id| id.cast_unsigned()).collect()).collect();
    let mut nodes = BTreeMap::new();
    for part in value.nodes {
        let endpoints = part.endpoints.into_iter().map(endpoint).collect::<Result<_, _>>()?;
        nodes.insert(part.id.cast_unsigned(), QuorumNode { directory_id: part.directory_id, endpoints });
    }
    Membership::new(configs, nodes).map_err(|error| MembershipFault::Invalid(error.to_string()))
}

fn endpoint_part(endpoint: &Endpoint) -> EndpointPart {
    EndpointPart {
        listener: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port,
        security_protocol: endpoint.security.id(),
    }
}

fn endpoint(part: EndpointPart) -> Result<Endpoint, MembershipFault> {
    let security = SecurityProtocol::from_id(part.security_protocol)
        .ok_or_else(|| MembershipFault::Invalid(format!("unknown security protocol {}", part.security_protocol)))?;
    // Copy the strings; slices would keep the whole entry or snapshot in memory.
    Ok(Endpoint { listener: (&*part.listener).into(), host: (&*part.host).into(), port: part.port, security })
}
