//! TxnOffsetCommit (key 28): commits a group's offsets as part of a transaction.
//!
//! Version 3 identifies the member (KIP-447), 5 adds the offsets to the transaction implicitly (KIP-890), and 6
//! identifies topics by id (KIP-1319).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Writes offsets that take effect when the transaction commits.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = TxnOffsetCommit, versions = "0-6", flexible = "3+")]
pub struct TxnOffsetCommitRequest {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Id of the group.
    pub group_id: ByteString,
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// Generation of the classic group, or epoch of the member of a consumer group; -1 for none.
    #[field(versions = "3+", default = "-1")]
    pub generation_id: i32,
    /// The member id assigned by the coordinator, or empty.
    #[field(versions = "3+")]
    pub member_id: ByteString,
    /// Configured id of a static member; null for a dynamic one.
    #[field(versions = "3+")]
    pub group_instance_id: Option<ByteString>,
    /// The topics.
    pub topics: Vec<TxnOffsetCommitRequestTopic>,
}

/// One of [`TxnOffsetCommitRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TxnOffsetCommitRequestTopic {
    /// Name of the topic.
    #[field(versions = "0-5")]
    pub name: ByteString,
    /// Id of the topic, zero if unknown.
    #[field(versions = "6+")]
    pub topic_id: Uuid,
    /// The partitions of the topic.
    pub partitions: Vec<TxnOffsetCommitRequestPartition>,
}

/// One of [`TxnOffsetCommitRequestTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TxnOffsetCommitRequestPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The offset of the next record to consume.
    pub committed_offset: i64,
    /// Leader epoch of the last consumed record, -1 if unknown.
    #[field(versions = "2+", default = "-1")]
    pub committed_leader_epoch: i32,
    /// Free text stored with the offset.
    pub committed_metadata: Option<ByteString>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = TxnOffsetCommit, versions = "0-6", flexible = "3+")]
pub struct TxnOffsetCommitResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<TxnOffsetCommitResponseTopic>,
}

/// One of [`TxnOffsetCommitResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TxnOffsetCommitResponseTopic {
    /// Name of the topic.
    #[field(versions = "0-5")]
    pub name: ByteString,
    /// Id of the topic, zero if unknown.
    #[field(versions = "6+")]
    pub topic_id: Uuid,
    /// The partitions of the topic.
    pub partitions: Vec<TxnOffsetCommitResponsePartition>,
}

/// One of [`TxnOffsetCommitResponseTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TxnOffsetCommitResponsePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
