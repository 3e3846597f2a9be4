//! The `__consumer_offsets` records of consumer groups (KIP-848), with key versions 3 to 8. Each part of a group has
//! its own record, so an update writes only what changed.
//!
//! Version 4 held partition metadata until Kafka 4.0 and was replaced by a hash in [`ConsumerGroupMetadataValue`].
//! Version 16 holds Kafka's resolved regular expressions, which can be recomputed.

use bytes::Bytes;
use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// The key of a group-level record. Consumer groups use it for the group epoch (version 3) and target assignment epoch
/// (6). Share groups use it for the group epoch (11), target assignment epoch (12) and state partition metadata (15).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "3-15")]
pub struct GroupPartKey {
    /// Id of the group.
    pub group_id: ByteString,
}

/// The key of a member-level record: the subscription, target assignment or current assignment. These are versions 5, 7
/// and 8 for consumer groups, and 10, 13 and 14 for share groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "5-14")]
pub struct GroupMemberKey {
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the member.
    pub member_id: ByteString,
}

/// The epoch of a group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConsumerGroupMetadataValue {
    /// The group epoch, which increases whenever members or their subscribed topics change.
    pub epoch: i32,
    /// A hash of the subscribed topics' metadata at this epoch; 0 if unknown.
    #[field(tag = 0, default = "0_i64")]
    pub metadata_hash: i64,
}

/// A member and its subscription.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConsumerGroupMemberMetadataValue {
    /// Configured id of a static member.
    pub instance_id: Option<ByteString>,
    /// Rack of the member.
    pub rack_id: Option<ByteString>,
    /// Client id of the member.
    pub client_id: ByteString,
    /// Address that the member connected from.
    pub client_host: ByteString,
    /// Topics subscribed to by name.
    pub subscribed_topic_names: Vec<ByteString>,
    /// Topics subscribed to by regular expression.
    pub subscribed_topic_regex: Option<ByteString>,
    /// How long the member may take to revoke partitions, in ms.
    #[field(default = "-1")]
    pub rebalance_timeout_ms: i32,
    /// The member's preferred server-side assignor.
    pub server_assignor: Option<ByteString>,
    /// Additional metadata of a classic-protocol member; null for other members.
    #[field(tag = 0)]
    pub classic_member_metadata: Option<ClassicMemberMetadata>,
}

/// A member of a consumer group that uses the classic protocol.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ClassicMemberMetadata {
    /// The session timeout in ms.
    pub session_timeout_ms: i32,
    /// The protocols that the member joined with, in order of preference.
    pub supported_protocols: Vec<ClassicProtocol>,
}

/// One of [`ClassicMemberMetadata::supported_protocols`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ClassicProtocol {
    /// Name of the assignor.
    pub name: ByteString,
    /// The subscription, encoded in the consumer protocol.
    pub metadata: Bytes,
}

/// The metadata of a group's target assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConsumerGroupTargetAssignmentMetadataValue {
    /// The group epoch for which the target assignment was computed.
    pub assignment_epoch: i32,
}

/// A member's target assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConsumerGroupTargetAssignmentMemberValue {
    /// The partitions, by topic.
    pub topic_partitions: Vec<StoredPartitions>,
}

/// A member's current assignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConsumerGroupCurrentMemberAssignmentValue {
    /// Epoch of the member.
    pub member_epoch: i32,
    /// The previous member epoch, kept in case a response was lost.
    pub previous_member_epoch: i32,
    /// The code of the member's reconciliation state.
    pub state: i8,
    /// The partitions assigned to the member.
    pub assigned_partitions: Vec<StoredPartitions>,
    /// The partitions that the member must revoke.
    pub partitions_pending_revocation: Vec<StoredPartitions>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct StoredPartitions {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
    /// The member epoch at which each partition was assigned (KIP-1251); null if not applicable.
    #[field(tag = 0)]
    pub assignment_epochs: Option<Vec<i32>>,
}
