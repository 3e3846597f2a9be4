//! ElectLeaders (key 43): triggers leader elections.
//!
//! Version 1 adds unclean elections and a top-level error code (KIP-460).

use bytestring::ByteString;

use crate::wire::Message;

/// Elects partition leaders.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ElectLeaders, versions = "0-2", flexible = "2+")]
pub struct ElectLeadersRequest {
    /// 0 preferred, 1 unclean (any live replica if no in-sync replica is available).
    #[field(versions = "1+")]
    pub election_type: i8,
    /// The partitions; null for all.
    pub topic_partitions: Option<Vec<TopicPartitions>>,
    /// The request timeout in ms.
    #[field(default = "60000")]
    pub timeout_ms: i32,
}

/// One of [`ElectLeadersRequest::topic_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TopicPartitions {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}

/// The result of each election.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ElectLeaders, versions = "0-2", flexible = "2+")]
pub struct ElectLeadersResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success.
    #[field(versions = "1+")]
    pub error_code: i16,
    /// The topics.
    pub replica_election_results: Vec<ReplicaElectionResult>,
}

/// One of [`ElectLeadersResponse::replica_election_results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReplicaElectionResult {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partition_result: Vec<PartitionResult>,
}

/// One of [`ReplicaElectionResult::partition_result`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionResult {
    /// Index of the partition.
    pub partition_id: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or additional information about the election.
    pub error_message: Option<ByteString>,
}
