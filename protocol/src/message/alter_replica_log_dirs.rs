//! AlterReplicaLogDirs (key 34): moving replicas between the log directories of a broker (KIP-113).

use bytestring::ByteString;

use crate::wire::Message;

/// Moves the broker's replicas to other log directories.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterReplicaLogDirs, versions = "1-2", flexible = "2+")]
pub struct AlterReplicaLogDirsRequest {
    /// The directories.
    pub dirs: Vec<AlterReplicaLogDir>,
}

/// One of [`AlterReplicaLogDirsRequest::dirs`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterReplicaLogDir {
    /// Absolute path of the directory.
    pub path: ByteString,
    /// The partitions to move to this directory, by topic.
    pub topics: Vec<AlterReplicaLogDirTopic>,
}

/// One of [`AlterReplicaLogDir::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterReplicaLogDirTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterReplicaLogDirs, versions = "1-2", flexible = "2+")]
pub struct AlterReplicaLogDirsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The topics.
    pub results: Vec<AlterReplicaLogDirTopicResult>,
}

/// One of [`AlterReplicaLogDirsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterReplicaLogDirTopicResult {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<AlterReplicaLogDirPartitionResult>,
}

/// One of [`AlterReplicaLogDirTopicResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterReplicaLogDirPartitionResult {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
