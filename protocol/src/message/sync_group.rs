//! SyncGroup (key 14): handing out assignments in a classic group.
//!
//! Version 5 checks protocol type and name (KIP-559).

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Fetches the member's assignment. The leader's request also supplies all assignments.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SyncGroup, versions = "0-5", flexible = "4+")]
pub struct SyncGroupRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// Generation of the group.
    pub generation_id: i32,
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "3+")]
    pub group_instance_id: Option<ByteString>,
    /// The protocol type that the member expects; null before version 5.
    #[field(versions = "5+")]
    pub protocol_type: Option<ByteString>,
    /// The protocol name that the member expects; null before version 5.
    #[field(versions = "5+")]
    pub protocol_name: Option<ByteString>,
    /// Each member's assignment. Only the leader sends these.
    pub assignments: Vec<SyncGroupRequestAssignment>,
}

/// One of [`SyncGroupRequest::assignments`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct SyncGroupRequestAssignment {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// The member's assignment, in a protocol-specific format.
    pub assignment: Bytes,
}

/// The member's assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SyncGroup, versions = "0-5", flexible = "4+")]
pub struct SyncGroupResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The group's protocol type, e.g. `consumer` or `connect`.
    #[field(versions = "5+")]
    pub protocol_type: Option<ByteString>,
    /// The group's selected protocol.
    #[field(versions = "5+")]
    pub protocol_name: Option<ByteString>,
    /// The member's assignment, in a protocol-specific format.
    pub assignment: Bytes,
}
