//! DescribeTopicPartitions (key 75): describing topics page by page.

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Describes partitions, one page at a time (KIP-966).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeTopicPartitions, versions = "0", flexible = "0+")]
pub struct DescribeTopicPartitionsRequest {
    /// The requested topics; empty for all.
    pub topics: Vec<TopicRequest>,
    /// The maximum number of partitions in the response.
    #[field(default = "2000")]
    pub response_partition_limit: i32,
    /// The position to resume from; null to start at the beginning.
    pub cursor: Option<Cursor>,
}

/// One of [`DescribeTopicPartitionsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TopicRequest {
    /// Name of the topic.
    pub name: ByteString,
}

/// The type of [`DescribeTopicPartitionsRequest::cursor`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct Cursor {
    /// The first topic of the page.
    pub topic_name: ByteString,
    /// The first partition of the page.
    pub partition_index: i32,
}

/// A page of partitions, in order of topic name.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeTopicPartitions, versions = "0", flexible = "0+")]
pub struct DescribeTopicPartitionsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<DescribeTopicPartitionsResponseTopic>,
    /// The cursor for the next page; null on the last page.
    pub next_cursor: Option<Cursor>,
}

/// One of [`DescribeTopicPartitionsResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeTopicPartitionsResponseTopic {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Name of the topic.
    pub name: Option<ByteString>,
    /// Id of the topic, zero if unknown.
    pub topic_id: Uuid,
    /// Whether the topic is internal.
    pub is_internal: bool,
    /// The partitions of the topic.
    pub partitions: Vec<DescribeTopicPartitionsResponsePartition>,
    /// A bit field of the authorized operations on the topic; `i32::MIN` if not requested.
    #[field(default = "i32::MIN")]
    pub topic_authorized_operations: i32,
}

/// One of [`DescribeTopicPartitionsResponseTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeTopicPartitionsResponsePartition {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Index of the partition.
    pub partition_index: i32,
    /// Broker id of the leader, -1 if unknown.
    pub leader_id: i32,
    /// Leader epoch, -1 if unknown.
    #[field(default = "-1")]
    pub leader_epoch: i32,
    /// All replicas, the preferred leader first.
    pub replica_nodes: Vec<i32>,
    /// The in-sync replicas.
    pub isr_nodes: Vec<i32>,
    /// Replicas outside of the ISR that hold all committed records (KIP-966).
    pub eligible_leader_replicas: Option<Vec<i32>>,
    /// Replicas that were last known to be eligible (KIP-966).
    pub last_known_elr: Option<Vec<i32>>,
    /// The offline replicas.
    pub offline_replicas: Vec<i32>,
}
