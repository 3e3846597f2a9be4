//! ReadShareGroupState (key 84): a new partition leader loads the delivery state from the share coordinator (KIP-932).

use bytestring::ByteString;

use super::write_share_group_state::StateBatch;
use crate::Uuid;
use crate::wire::Message;

/// Reads the state of share partitions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ReadShareGroupState, versions = "0", flexible = "0+")]
pub struct ReadShareGroupStateRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<ReadStateTopic>,
}

/// One of [`ReadShareGroupStateRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReadStateTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<ReadStatePartition>,
}

/// One of [`ReadStateTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReadStatePartition {
    /// Index of the partition.
    pub partition: i32,
    /// The requesting leader's epoch. Subsequent writes with an older epoch are fenced.
    pub leader_epoch: i32,
}

/// The stored state of each share partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ReadShareGroupState, versions = "0", flexible = "0+")]
pub struct ReadShareGroupStateResponse {
    /// The topics.
    pub results: Vec<ReadStateResult>,
}

/// One of [`ReadShareGroupStateResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReadStateResult {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionState>,
}

/// One of [`ReadStateResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionState {
    /// Index of the partition.
    pub partition: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The state epoch, which increases when the group's offsets are reset.
    pub state_epoch: i32,
    /// The share partition's start offset, or -1 if nothing has been written yet.
    pub start_offset: i64,
    /// The delivery states of records from `start_offset` onwards.
    pub state_batches: Vec<StateBatch>,
}
