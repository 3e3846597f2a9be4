//! ShareGroupDescribe (key 77): state and members of share groups (KIP-932).

use bytestring::ByteString;

use super::consumer_group_describe::DescribedAssignment;
use crate::wire::Message;

/// Describes groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareGroupDescribe, versions = "1", flexible = "0+")]
pub struct ShareGroupDescribeRequest {
    /// Ids of the groups.
    pub group_ids: Vec<ByteString>,
    /// Whether to include the authorized operations for each group.
    pub include_authorized_operations: bool,
}

/// The groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareGroupDescribe, versions = "1", flexible = "0+")]
pub struct ShareGroupDescribeResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The groups, in request order.
    pub groups: Vec<DescribedShareGroup>,
}

/// One of [`ShareGroupDescribeResponse::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedShareGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Id of the group.
    pub group_id: ByteString,
    /// The group state, or empty if unknown.
    pub group_state: ByteString,
    /// Epoch of the group.
    pub group_epoch: i32,
    /// Epoch for which partitions were assigned.
    pub assignment_epoch: i32,
    /// The name of the assignor.
    pub assignor_name: ByteString,
    /// The members.
    pub members: Vec<DescribedShareMember>,
    /// A bit field of the authorized operations on the group.
    #[field(default = "i32::MIN")]
    pub authorized_operations: i32,
}

/// One of [`DescribedShareGroup::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedShareMember {
    /// Id of the member.
    pub member_id: ByteString,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Epoch of the member.
    pub member_epoch: i32,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// Topics subscribed to.
    pub subscribed_topic_names: Vec<ByteString>,
    /// The member's assignment.
    pub assignment: DescribedAssignment,
}
