//! ConsumerGroupDescribe (key 69): the state and members of consumer groups (KIP-848). Version 1 adds each member's
//! protocol (KIP-1099).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Describes groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ConsumerGroupDescribe, versions = "0-1", flexible = "0+")]
pub struct ConsumerGroupDescribeRequest {
    /// Ids of the groups.
    pub group_ids: Vec<ByteString>,
    /// Whether to include the authorized operations for each group.
    pub include_authorized_operations: bool,
}

/// The groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ConsumerGroupDescribe, versions = "0-1", flexible = "0+")]
pub struct ConsumerGroupDescribeResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The groups, in request order.
    pub groups: Vec<DescribedConsumerGroup>,
}

/// One of [`ConsumerGroupDescribeResponse::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedConsumerGroup {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Id of the group.
    pub group_id: ByteString,
    /// State of the group.
    pub group_state: ByteString,
    /// The group epoch, which increases whenever members or their subscribed topics change.
    pub group_epoch: i32,
    /// The group epoch for which partitions were last assigned.
    pub assignment_epoch: i32,
    /// The name of the assignor.
    pub assignor_name: ByteString,
    /// The members.
    pub members: Vec<DescribedConsumer>,
    /// A bit field of the authorized operations on the group.
    #[field(default = "i32::MIN")]
    pub authorized_operations: i32,
}

/// One of [`DescribedConsumerGroup::members`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedConsumer {
    /// Id of the member.
    pub member_id: ByteString,
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Epoch of the member.
    pub member_epoch: i32,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// Topics subscribed to by name.
    pub subscribed_topic_names: Vec<ByteString>,
    /// Topics subscribed to by regular expression.
    pub subscribed_topic_regex: Option<ByteString>,
    /// The member's current assignment.
    pub assignment: DescribedAssignment,
    /// The member's target assignment.
    pub target_assignment: DescribedAssignment,
    /// -1 unknown, 0 classic protocol, 1 consumer protocol.
    #[field(versions = "1+", default = "-1")]
    pub member_type: i8,
}

/// The type of [`DescribedConsumer::assignment`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedAssignment {
    /// The partitions, by topic.
    pub topic_partitions: Vec<DescribedPartitions>,
}

/// One of [`DescribedAssignment::topic_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedPartitions {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}
