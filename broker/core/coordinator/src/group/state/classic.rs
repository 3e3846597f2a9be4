//! Values of the classic protocol.

use bytes::Bytes;
use bytestring::ByteString;

use crate::own::{own, own_bytes};
use crate::runtime::machine::CallId;

/// The state of a classic group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GroupState {
    /// No members; it may have offsets.
    Empty,
    /// Waiting for members to join or rejoin.
    PreparingRebalance,
    /// A generation has formed and is waiting for the leader's assignment.
    CompletingRebalance,
    /// Assignments are available to all members.
    Stable,
    /// The group does not exist. Reported to clients, but never stored.
    Dead,
}

impl GroupState {
    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}

/// An embedded protocol that a member supports. Members list them in order of preference.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    /// The protocol name. For consumers, the assignor name.
    pub name: ByteString,
    /// Opaque metadata for the group leader. For consumers, the subscription.
    pub metadata: Bytes,
}

/// A member's durable and in-memory state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Member {
    pub(in crate::group) id: ByteString,
    pub(in crate::group) instance: Option<ByteString>,
    pub(in crate::group) client_id: ByteString,
    pub(in crate::group) client_host: ByteString,
    pub(in crate::group) rebalance_timeout_ms: i32,
    pub(in crate::group) session_timeout_ms: i32,
    /// In order of preference.
    pub(in crate::group) protocols: Vec<Protocol>,
    pub(in crate::group) assignment: Bytes,
    /// The pending JoinGroup call, waiting for the other members.
    pub(in crate::group) joining: Option<CallId>,
    /// The pending SyncGroup call, waiting for the leader's assignment.
    pub(in crate::group) syncing: Option<CallId>,
    /// Whether the member has yet to complete its first join. It cannot heartbeat, so a pending call does not keep it
    /// alive.
    pub(in crate::group) is_new: bool,
}

/// Copies protocols so that they do not keep the request buffer alive.
pub(in crate::group) fn deep_copy_protocols(protocols: &[Protocol]) -> Vec<Protocol> {
    protocols.iter().map(|offer| Protocol { name: own(&offer.name), metadata: own_bytes(&offer.metadata) }).collect()
}
