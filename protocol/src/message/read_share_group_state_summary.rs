//! ReadShareGroupStateSummary (key 87): the start offsets of share partitions (KIP-932). Version 1 adds the count of
//! records whose delivery is complete (KIP-1226).

use bytestring::ByteString;

use super::read_share_group_state::ReadStateTopic;
use crate::Uuid;
use crate::wire::Message;

/// Reads a summary of share partitions. The leader epochs in the request are ignored.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ReadShareGroupStateSummary, versions = "0-1", flexible = "0+")]
pub struct ReadShareGroupStateSummaryRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<ReadStateTopic>,
}

/// The summary of each share partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ReadShareGroupStateSummary, versions = "0-1", flexible = "0+")]
pub struct ReadShareGroupStateSummaryResponse {
    /// The topics.
    pub results: Vec<StateSummaryResult>,
}

/// One of [`ReadShareGroupStateSummaryResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct StateSummaryResult {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionStateSummary>,
}

/// One of [`StateSummaryResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionStateSummary {
    /// Index of the partition.
    pub partition: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The state epoch, which increases when the group's offsets are reset.
    pub state_epoch: i32,
    /// The epoch of the last leader that read or wrote the state.
    pub leader_epoch: i32,
    /// The share partition's start offset, or -1 if unknown.
    pub start_offset: i64,
    /// The number of records from `start_offset` onwards whose delivery is complete, or -1 if unknown.
    #[field(versions = "1+", default = "-1")]
    pub delivery_complete_count: i32,
}
