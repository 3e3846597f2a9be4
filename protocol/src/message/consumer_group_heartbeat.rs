//! ConsumerGroupHeartbeat (key 68): membership in a consumer group (KIP-848).
//!
//! This one request joins, leaves, keeps the session alive, and reports the subscription and owned partitions. Version
//! 1 adds regex subscriptions and client-generated member ids (KIP-1082).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// A member's heartbeat. Optional fields that are null or -1 are unchanged.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ConsumerGroupHeartbeat, versions = "0-1", flexible = "0+")]
pub struct ConsumerGroupHeartbeatRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The member id. In version 0, empty until the coordinator assigns one.
    pub member_id: ByteString,
    /// The member epoch: 0 to join, -1 to leave, -2 for a static member to leave temporarily.
    pub member_epoch: i32,
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// How long the member may take to revoke partitions, in ms.
    #[field(default = "-1")]
    pub rebalance_timeout_ms: i32,
    /// Topics subscribed to by name.
    pub subscribed_topic_names: Option<Vec<ByteString>>,
    /// Topics subscribed to by regular expression.
    #[field(versions = "1+")]
    pub subscribed_topic_regex: Option<ByteString>,
    /// The member's preferred server-side assignor.
    pub server_assignor: Option<ByteString>,
    /// The partitions that the member owns.
    pub topic_partitions: Option<Vec<HeldPartitions>>,
}

/// One of [`ConsumerGroupHeartbeatRequest::topic_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct HeldPartitions {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}

/// The member's epoch and assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ConsumerGroupHeartbeat, versions = "0-1", flexible = "0+")]
pub struct ConsumerGroupHeartbeatResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// Id of the member.
    pub member_id: Option<ByteString>,
    /// Epoch of the member.
    pub member_epoch: i32,
    /// Time until the next heartbeat, ms.
    pub heartbeat_interval_ms: i32,
    /// The member's assignment, or null if unchanged.
    pub assignment: Option<MemberAssignment>,
}

/// The type of [`ConsumerGroupHeartbeatResponse::assignment`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MemberAssignment {
    /// The assigned partitions, which the member can use immediately.
    pub topic_partitions: Vec<HeldPartitions>,
}
