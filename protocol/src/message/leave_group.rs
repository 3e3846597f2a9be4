//! LeaveGroup (key 13): leaves a classic group.
//!
//! Version 3 removes several members at once (KIP-345). Version 5 adds reasons (KIP-800).

use bytestring::ByteString;

use crate::wire::Message;

/// Removes members from a group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = LeaveGroup, versions = "0-5", flexible = "4+")]
pub struct LeaveGroupRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The members that leave.
    #[field(versions = "3+")]
    pub members: Vec<MemberIdentity>,
    /// Id of the member that leaves, before version 3.
    #[field(versions = "0-2")]
    pub member_id: ByteString,
}

/// One of [`LeaveGroupRequest::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MemberIdentity {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    pub group_instance_id: Option<ByteString>,
    /// The reason for the request, for logging.
    #[field(versions = "5+")]
    pub reason: Option<ByteString>,
}

/// The result for each member.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = LeaveGroup, versions = "0-5", flexible = "4+")]
pub struct LeaveGroupResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// One result per leaving member.
    #[field(versions = "3+")]
    pub members: Vec<MemberResponse>,
}

/// One of [`LeaveGroupResponse::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MemberResponse {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    pub group_instance_id: Option<ByteString>,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
