//! JoinGroup (key 11): joins a classic group.
//!
//! From version 4, new members first obtain a member id and then join again (KIP-394). Version 5 adds static members
//! (KIP-345), 8 reasons (KIP-800), and 9 `skip_assignment` (KIP-814).

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Joins a group, or rejoins it for the next generation.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = JoinGroup, versions = "0-9", flexible = "6+")]
pub struct JoinGroupRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The session timeout in ms.
    pub session_timeout_ms: i32,
    /// How long the coordinator waits for the member to rejoin, in ms; -1 to use the session timeout.
    #[field(versions = "1+", default = "-1")]
    pub rebalance_timeout_ms: i32,
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "5+")]
    pub group_instance_id: Option<ByteString>,
    /// The group's protocol type, e.g. `consumer` or `connect`.
    pub protocol_type: ByteString,
    /// The protocols that the member supports, in order of preference.
    pub protocols: Vec<JoinGroupRequestProtocol>,
    /// The reason for the request, for logging.
    #[field(versions = "8+")]
    pub reason: Option<ByteString>,
}

/// One of [`JoinGroupRequest::protocols`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct JoinGroupRequestProtocol {
    /// Name of the protocol.
    pub name: ByteString,
    /// The member's metadata, in a protocol-specific format.
    pub metadata: Bytes,
}

/// The generation that the member joined.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = JoinGroup, versions = "0-9", flexible = "6+")]
pub struct JoinGroupResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "2+")]
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Generation of the group.
    #[field(default = "-1")]
    pub generation_id: i32,
    /// The group's protocol type, e.g. `consumer` or `connect`.
    #[field(versions = "7+")]
    pub protocol_type: Option<ByteString>,
    /// The group's selected protocol.
    #[field(nullable = "7+")]
    pub protocol_name: Option<ByteString>,
    /// Member id of the leader of the group.
    pub leader: ByteString,
    /// Whether the leader should skip computing an assignment, because the group already has a valid one (KIP-814).
    #[field(versions = "9+")]
    pub skip_assignment: bool,
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// All members, for the leader only.
    pub members: Vec<JoinGroupResponseMember>,
}

/// One of [`JoinGroupResponse::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct JoinGroupResponseMember {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "5+")]
    pub group_instance_id: Option<ByteString>,
    /// The member's protocol metadata.
    pub metadata: Bytes,
}
