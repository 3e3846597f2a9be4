//! DescribeGroups (key 15): describes classic groups.
//!
//! Version 6 returns GROUP_ID_NOT_FOUND for unknown groups (KIP-1043).

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Describes groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeGroups, versions = "0-6", flexible = "5+")]
pub struct DescribeGroupsRequest {
    /// Ids of the groups.
    pub groups: Vec<ByteString>,
    /// Whether to include the authorized operations for each group.
    #[field(versions = "3+")]
    pub include_authorized_operations: bool,
}

/// The state of the groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeGroups, versions = "0-6", flexible = "5+")]
pub struct DescribeGroupsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "1+")]
    pub throttle_time_ms: i32,
    /// The groups.
    pub groups: Vec<DescribedGroup>,
}

/// One of [`DescribeGroupsResponse::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "6+")]
    pub error_message: Option<ByteString>,
    /// Id of the group.
    pub group_id: ByteString,
    /// State of the group, e.g. `Stable`.
    pub group_state: ByteString,
    /// The group's protocol type, e.g. `consumer` or `connect`.
    pub protocol_type: ByteString,
    /// The group's selected protocol.
    pub protocol_data: ByteString,
    /// The members of the group.
    pub members: Vec<DescribedGroupMember>,
    /// A bit field of the authorized operations on the group; `i32::MIN` if not requested.
    #[field(versions = "3+", default = "i32::MIN")]
    pub authorized_operations: i32,
}

/// One of [`DescribedGroup::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedGroupMember {
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "4+")]
    pub group_instance_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// The protocol metadata from the member's JoinGroup request.
    pub member_metadata: Bytes,
    /// The member's assignment.
    pub member_assignment: Bytes,
}
