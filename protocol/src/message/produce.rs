//! Produce (key 0): appends record batches.
//!
//! Version 9 is the first flexible one, 12 adds partitions to the transaction implicitly (KIP-890), and 13 identifies
//! topics by id.

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::{Message, Records};

/// Appends record batches to partitions. With `acks` 0 there is no response.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Produce, versions = "3-13", flexible = "9+")]
pub struct ProduceRequest {
    /// The transactional id of the producer; null without transactions.
    pub transactional_id: Option<ByteString>,
    /// The required acknowledgements: 0 for none (no response is sent), 1 for the leader, -1 for the full ISR.
    pub acks: i16,
    /// The request timeout in ms.
    pub timeout_ms: i32,
    /// The records to append, by topic.
    pub topic_data: Vec<TopicProduceData>,
}

/// One of [`ProduceRequest::topic_data`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TopicProduceData {
    /// Id of the topic, zero if unknown.
    #[field(versions = "13+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "3-12")]
    pub name: ByteString,
    /// The partitions of the topic.
    pub partition_data: Vec<PartitionProduceData>,
}

/// One of [`TopicProduceData::partition_data`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionProduceData {
    /// Index of the partition.
    pub index: i32,
    /// Record batches.
    pub records: Option<Records>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Produce, versions = "3-13", flexible = "9+")]
pub struct ProduceResponse {
    /// The results, one per topic or resource.
    pub responses: Vec<TopicProduceResponse>,
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// Addresses of the brokers named in `current_leader`.
    #[field(versions = "10+", tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One of [`ProduceResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TopicProduceResponse {
    /// Id of the topic, zero if unknown.
    #[field(versions = "13+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "3-12")]
    pub name: ByteString,
    /// One result per partition.
    pub partition_responses: Vec<PartitionProduceResponse>,
}

/// One of [`TopicProduceResponse::partition_responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionProduceResponse {
    /// Index of the partition.
    pub index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Offset of the first appended record.
    pub base_offset: i64,
    /// The log append time in ms since the epoch; -1 if the topic uses CreateTime.
    #[field(default = "-1")]
    pub log_append_time_ms: i64,
    /// The log start offset, or -1 if unknown.
    #[field(versions = "5+", default = "-1")]
    pub log_start_offset: i64,
    /// The records that caused the batch to be rejected.
    #[field(versions = "8+")]
    pub record_errors: Vec<BatchIndexAndErrorMessage>,
    /// The error message, or null.
    #[field(versions = "8+")]
    pub error_message: Option<ByteString>,
    /// The current leader, if the client should switch to it.
    #[field(versions = "10+", tag = 0)]
    pub current_leader: LeaderIdAndEpoch,
}

/// One of [`PartitionProduceResponse::record_errors`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct BatchIndexAndErrorMessage {
    /// Index of the record within its batch.
    pub batch_index: i32,
    /// The error message for the record.
    pub batch_index_error_message: Option<ByteString>,
}

/// The type of [`PartitionProduceResponse::current_leader`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct LeaderIdAndEpoch {
    /// Broker id of the leader, -1 if unknown.
    #[field(default = "-1")]
    pub leader_id: i32,
    /// Leader epoch, -1 if unknown.
    #[field(default = "-1")]
    pub leader_epoch: i32,
}

/// One of [`ProduceResponse::node_endpoints`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct NodeEndpoint {
    /// Id of the node.
    pub node_id: i32,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: i32,
    /// The rack, null for none.
    pub rack: Option<ByteString>,
}
