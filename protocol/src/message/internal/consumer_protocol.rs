//! The embedded protocol that consumers in classic groups exchange through the coordinator, which only inspects the
//! topics. Both messages are prefixed with a version.

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// A member's subscription: its `metadata` in JoinGroup.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-3")]
pub struct ConsumerProtocolSubscription {
    /// The topics subscribed to.
    pub topics: Vec<ByteString>,
    /// Assignor-specific data, opaque to the broker.
    pub user_data: Option<Bytes>,
    /// The partitions that the member currently owns, by topic.
    #[field(versions = "1+")]
    pub owned_partitions: Vec<OwnedPartition>,
    /// Generation in which the member got `owned_partitions`, -1 if unknown.
    #[field(versions = "2+", default = "-1")]
    pub generation_id: i32,
    /// The rack of the member; null for none.
    #[field(versions = "3+")]
    pub rack_id: Option<ByteString>,
}

/// One of [`ConsumerProtocolSubscription::owned_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OwnedPartition {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}

/// A member's `assignment` in SyncGroup.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-3")]
pub struct ConsumerProtocolAssignment {
    /// The partitions of the member, by topic.
    pub assigned_partitions: Vec<AssignedPartition>,
    /// Assignor-specific data, opaque to the broker.
    pub user_data: Option<Bytes>,
}

/// One of [`ConsumerProtocolAssignment::assigned_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AssignedPartition {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}
