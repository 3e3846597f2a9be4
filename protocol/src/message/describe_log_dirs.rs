//! DescribeLogDirs (key 35): describes log directories.
//!
//! Version 3 adds a top-level error code, 4 volume sizes (KIP-827), and 5 cordoned directories (KIP-1066).

use bytestring::ByteString;

use crate::wire::Message;

/// Describes log directories and their replicas.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeLogDirs, versions = "1-5", flexible = "2+")]
pub struct DescribeLogDirsRequest {
    /// The requested partitions; null for all.
    pub topics: Option<Vec<DescribableLogDirTopic>>,
}

/// One of [`DescribeLogDirsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribableLogDirTopic {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}

/// The log directories.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeLogDirs, versions = "1-5", flexible = "2+")]
pub struct DescribeLogDirsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    #[field(versions = "3+")]
    pub error_code: i16,
    /// The results, one per log directory.
    pub results: Vec<DescribeLogDirsResult>,
}

/// One of [`DescribeLogDirsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeLogDirsResult {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Absolute path of the directory.
    pub log_dir: ByteString,
    /// The topics.
    pub topics: Vec<DescribeLogDirsTopic>,
    /// Size of the volume, -1 if unknown.
    #[field(versions = "4+", default = "-1")]
    pub total_bytes: i64,
    /// Free bytes of the volume, -1 if unknown.
    #[field(versions = "4+", default = "-1")]
    pub usable_bytes: i64,
    /// Whether the directory is closed to new replicas (KIP-1066).
    #[field(versions = "5+")]
    pub is_cordoned: bool,
}

/// One of [`DescribeLogDirsResult::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeLogDirsTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<DescribeLogDirsPartition>,
}

/// One of [`DescribeLogDirsTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeLogDirsPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The total size of the replica's segments in bytes.
    pub partition_size: i64,
    /// The replica's lag behind the high watermark or, for a future replica, behind the current replica.
    pub offset_lag: i64,
    /// Whether this is a future replica, still being copied into this directory.
    pub is_future_key: bool,
}
