//! AlterShareGroupOffsets (key 91): resets the start offsets of an empty share group (KIP-932).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Sets a share group's start offsets.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterShareGroupOffsets, versions = "0", flexible = "0+")]
pub struct AlterShareGroupOffsetsRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<AlterShareTopic>,
}

/// One of [`AlterShareGroupOffsetsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterShareTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// The partitions.
    pub partitions: Vec<AlterSharePartition>,
}

/// One of [`AlterShareTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlterSharePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The new start offset.
    pub start_offset: i64,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterShareGroupOffsets, versions = "0", flexible = "0+")]
pub struct AlterShareGroupOffsetsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The topics.
    pub responses: Vec<AlteredShareTopic>,
}

/// One of [`AlterShareGroupOffsetsResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlteredShareTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AlteredSharePartition>,
}

/// One of [`AlteredShareTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlteredSharePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
