//! ListOffsets (key 2): looks up offsets by timestamp.
//!
//! Version 7 adds the maximum timestamp, 8 the local log start (KIP-405), 9 the last tiered offset, 10 a timeout, and
//! 11 the earliest offset pending upload (KIP-1023).

use bytestring::ByteString;

use crate::wire::Message;

/// Requests the high watermark, or the last stable offset for read_committed.
pub const LATEST_TIMESTAMP: i64 = -1;
/// Requests the log start offset.
pub const EARLIEST_TIMESTAMP: i64 = -2;
/// Requests the record with the largest timestamp (KIP-734, from version 7).
pub const MAX_TIMESTAMP: i64 = -3;
/// Requests the first offset on local disk (KIP-405, from version 8).
pub const EARLIEST_LOCAL_TIMESTAMP: i64 = -4;
/// Requests the last offset in tiered storage (KIP-1005, from version 9).
pub const LATEST_TIERED_TIMESTAMP: i64 = -5;
/// Requests the first offset not yet in tiered storage (KIP-1023, from version 11).
pub const EARLIEST_PENDING_UPLOAD_TIMESTAMP: i64 = -6;

/// Looks up offsets by timestamp.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListOffsets, versions = "1-11", flexible = "6+")]
pub struct ListOffsetsRequest {
    /// Broker id of a fetching replica, -1 for consumers.
    pub replica_id: i32,
    /// 0 read_uncommitted, 1 read_committed.
    #[field(versions = "2+")]
    pub isolation_level: i8,
    /// The topics.
    pub topics: Vec<ListOffsetsTopic>,
    /// The timeout for lookups in tiered storage, in ms.
    #[field(versions = "10+")]
    pub timeout_ms: i32,
}

/// One of [`ListOffsetsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListOffsetsTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<ListOffsetsPartition>,
}

/// One of [`ListOffsetsTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListOffsetsPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The client's current leader epoch, or -1 to skip the check. The broker rejects a mismatch.
    #[field(versions = "4+", default = "-1")]
    pub current_leader_epoch: i32,
    /// The timestamp to look up, or one of this module's constants.
    pub timestamp: i64,
}

/// The offsets.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListOffsets, versions = "1-11", flexible = "6+")]
pub struct ListOffsetsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "2+")]
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<ListOffsetsTopicResponse>,
}

/// One of [`ListOffsetsResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListOffsetsTopicResponse {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<ListOffsetsPartitionResponse>,
}

/// One of [`ListOffsetsTopicResponse::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListOffsetsPartitionResponse {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The timestamp of the matching record; -1 if there is none or the lookup was not by timestamp.
    #[field(default = "-1")]
    pub timestamp: i64,
    /// The matching offset, or -1 if there is none.
    #[field(default = "-1")]
    pub offset: i64,
    /// Leader epoch, -1 if unknown.
    #[field(versions = "4+", default = "-1")]
    pub leader_epoch: i32,
}
