//! CreatePartitions (key 37): adding partitions to topics.

use bytestring::ByteString;

use crate::wire::Message;

/// Adds partitions to topics.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreatePartitions, versions = "0-3", flexible = "2+")]
pub struct CreatePartitionsRequest {
    /// The topics.
    pub topics: Vec<CreatePartitionsTopic>,
    /// The request timeout in ms.
    pub timeout_ms: i32,
    /// Whether to only validate the request, without applying it.
    pub validate_only: bool,
}

/// One of [`CreatePartitionsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct CreatePartitionsTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The new total partition count.
    pub count: i32,
    /// The replicas of each new partition, or null to assign them automatically.
    pub assignments: Option<Vec<CreatePartitionsAssignment>>,
}

/// One of [`CreatePartitionsTopic::assignments`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct CreatePartitionsAssignment {
    /// Brokers that hold the replicas, the preferred leader first.
    pub broker_ids: Vec<i32>,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreatePartitions, versions = "0-3", flexible = "2+")]
pub struct CreatePartitionsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The results, one per item of the request.
    pub results: Vec<CreatePartitionsTopicResult>,
}

/// One of [`CreatePartitionsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct CreatePartitionsTopicResult {
    /// Name of the topic.
    pub name: ByteString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
