//! DescribeShareGroupOffsets (key 90): the start offsets of share groups (KIP-932). Version 1 adds the lag (KIP-1226).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Describes the offsets of share groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeShareGroupOffsets, versions = "0-1", flexible = "0+")]
pub struct DescribeShareGroupOffsetsRequest {
    /// The groups.
    pub groups: Vec<ShareOffsetsGroup>,
}

/// One of [`DescribeShareGroupOffsetsRequest::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareOffsetsGroup {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics; null for all of the group's topics.
    pub topics: Option<Vec<ShareOffsetsTopic>>,
}

/// One of [`ShareOffsetsGroup::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareOffsetsTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}

/// The start offsets and lag of each group.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeShareGroupOffsets, versions = "0-1", flexible = "0+")]
pub struct DescribeShareGroupOffsetsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The groups.
    pub groups: Vec<DescribedShareOffsets>,
}

/// One of [`DescribeShareGroupOffsetsResponse::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedShareOffsets {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<DescribedShareTopic>,
    /// The group-level error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}

/// One of [`DescribedShareOffsets::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedShareTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<DescribedSharePartition>,
}

/// One of [`DescribedShareTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedSharePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The share partition's start offset, or -1 if unknown.
    pub start_offset: i64,
    /// Epoch of the partition's leader.
    pub leader_epoch: i32,
    /// The number of records whose delivery is not complete, or -1 if unknown.
    #[field(versions = "1+", default = "-1")]
    pub lag: i64,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
