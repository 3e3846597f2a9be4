//! OffsetForLeaderEpoch (key 23): finding the end of a leader epoch.

use bytestring::ByteString;

use crate::wire::Message;

/// Looks up the end offsets of leader epochs, to find where two logs diverge (KIP-101, KIP-320).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetForLeaderEpoch, versions = "2-4", flexible = "4+")]
pub struct OffsetForLeaderEpochRequest {
    /// Broker id of a fetching replica, -1 for consumers.
    #[field(versions = "3+", default = "-2")]
    pub replica_id: i32,
    /// The topics.
    pub topics: Vec<OffsetForLeaderTopic>,
}

/// One of [`OffsetForLeaderEpochRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetForLeaderTopic {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OffsetForLeaderPartition>,
}

/// One of [`OffsetForLeaderTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetForLeaderPartition {
    /// Index of the partition.
    pub partition: i32,
    /// The client's current leader epoch, or -1 to skip the check. The broker rejects a mismatch.
    #[field(default = "-1")]
    pub current_leader_epoch: i32,
    /// The epoch whose end offset to look up.
    pub leader_epoch: i32,
}

/// The end offsets of the epochs.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetForLeaderEpoch, versions = "2-4", flexible = "4+")]
pub struct OffsetForLeaderEpochResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The topics.
    pub topics: Vec<OffsetForLeaderTopicResult>,
}

/// One of [`OffsetForLeaderEpochResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetForLeaderTopicResult {
    /// Name of the topic.
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<EpochEndOffset>,
}

/// One of [`OffsetForLeaderTopicResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct EpochEndOffset {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Index of the partition.
    pub partition: i32,
    /// The leader's largest epoch that does not exceed the requested one, or -1 if there is none.
    #[field(default = "-1")]
    pub leader_epoch: i32,
    /// End of the epoch, exclusive; -1 if unknown.
    #[field(default = "-1")]
    pub end_offset: i64,
}
