//! OffsetCommit (key 8): commits a group's offsets.
//!
//! Version 9 adds member epochs (KIP-848), and version 10 topic ids.

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Commits offsets of a group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetCommit, versions = "2-10", flexible = "8+")]
pub struct OffsetCommitRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The classic group's generation or the consumer group member's epoch; -1 if the client is not a member.
    #[field(default = "-1")]
    pub generation_id_or_member_epoch: i32,
    /// The member id assigned by the coordinator; empty if there is none yet.
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "7+")]
    pub group_instance_id: Option<ByteString>,
    /// How long to retain the offsets, in ms; -1 for the broker's default.
    #[field(versions = "2-4", default = "-1")]
    pub retention_time_ms: i64,
    /// The topics.
    pub topics: Vec<OffsetCommitRequestTopic>,
}

/// One of [`OffsetCommitRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetCommitRequestTopic {
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "2-9")]
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OffsetCommitRequestPartition>,
}

/// One of [`OffsetCommitRequestTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetCommitRequestPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The offset of the next record to consume; -1 when none is committed.
    pub committed_offset: i64,
    /// Leader epoch of the last consumed record, -1 if unknown.
    #[field(versions = "6+", default = "-1")]
    pub committed_leader_epoch: i32,
    /// Free text stored with the offset.
    pub committed_metadata: Option<ByteString>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetCommit, versions = "2-10", flexible = "8+")]
pub struct OffsetCommitResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "3+")]
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<OffsetCommitResponseTopic>,
}

/// One of [`OffsetCommitResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetCommitResponseTopic {
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "2-9")]
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OffsetCommitResponsePartition>,
}

/// One of [`OffsetCommitResponseTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetCommitResponsePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
