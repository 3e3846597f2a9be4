//! AlterPartitionReassignments (key 45): moves replicas to other brokers (KIP-455).
//!
//! Version 1 can forbid changing the replication factor (KIP-860).

use bytestring::ByteString;

use crate::wire::Message;

/// Starts or cancels partition reassignments.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterPartitionReassignments, versions = "0-1", flexible = "0+")]
pub struct AlterPartitionReassignmentsRequest {
    /// The request timeout in ms.
    #[field(default = "60000")]
    pub timeout_ms: i32,
    /// Whether a partition's replication factor may change.
    #[field(versions = "1+", default = "true")]
    pub allow_replication_factor_change: bool,
    /// The topics.
    pub topics: Vec<ReassignableTopic>,
}

/// One of [`AlterPartitionReassignmentsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReassignableTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<ReassignablePartition>,
}

/// One of [`ReassignableTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReassignablePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The target replicas in order of preference, or null to cancel the reassignment in progress.
    pub replicas: Option<Vec<i32>>,
}

/// The result for each reassignment.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterPartitionReassignments, versions = "0-1", flexible = "0+")]
pub struct AlterPartitionReassignmentsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// Echoes the value in the request.
    #[field(versions = "1+", default = "true")]
    pub allow_replication_factor_change: bool,
    /// The top-level error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The topics.
    pub responses: Vec<ReassignableTopicResponse>,
}

/// One of [`AlterPartitionReassignmentsResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReassignableTopicResponse {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<ReassignablePartitionResponse>,
}

/// One of [`ReassignableTopicResponse::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReassignablePartitionResponse {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
