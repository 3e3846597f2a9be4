//! ListPartitionReassignments (key 46): lists ongoing reassignments (KIP-455).

use bytestring::ByteString;

use crate::wire::Message;

/// Lists the reassignments in progress.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListPartitionReassignments, versions = "0", flexible = "0+")]
pub struct ListPartitionReassignmentsRequest {
    /// The request timeout in ms.
    #[field(default = "60000")]
    pub timeout_ms: i32,
    /// The topics; null for all.
    pub topics: Option<Vec<ListPartitionReassignmentsTopics>>,
}

/// One of [`ListPartitionReassignmentsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListPartitionReassignmentsTopics {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partition_indexes: Vec<i32>,
}

/// The reassignments in progress.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListPartitionReassignments, versions = "0", flexible = "0+")]
pub struct ListPartitionReassignmentsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The topics.
    pub topics: Vec<OngoingTopicReassignment>,
}

/// One of [`ListPartitionReassignmentsResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OngoingTopicReassignment {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OngoingPartitionReassignment>,
}

/// One of [`OngoingTopicReassignment::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OngoingPartitionReassignment {
    /// Index of the partition.
    pub partition_index: i32,
    /// All replicas, including those being added and removed.
    pub replicas: Vec<i32>,
    /// The replicas being added.
    pub adding_replicas: Vec<i32>,
    /// The replicas being removed.
    pub removing_replicas: Vec<i32>,
}
