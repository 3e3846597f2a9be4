//! WriteShareGroupState (key 85): a partition leader persists delivery state on the share coordinator (KIP-932).
//! Version 1 adds the count of records whose delivery is complete (KIP-1226).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Writes state changes of share partitions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = WriteShareGroupState, versions = "0-1", flexible = "0+")]
pub struct WriteShareGroupStateRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<WriteStateTopic>,
}

/// One of [`WriteShareGroupStateRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WriteStateTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<WriteStatePartition>,
}

/// One of [`WriteStateTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WriteStatePartition {
    /// Index of the partition.
    pub partition: i32,
    /// The state epoch, which increases when the group's offsets are reset.
    pub state_epoch: i32,
    /// Epoch of the leader that writes.
    pub leader_epoch: i32,
    /// The share partition's start offset, or -1 if unchanged.
    pub start_offset: i64,
    /// The number of records from `start_offset` onwards whose delivery is complete, or -1 if unknown.
    #[field(versions = "1+", default = "-1")]
    pub delivery_complete_count: i32,
    /// The records whose state changed.
    pub state_batches: Vec<StateBatch>,
}

/// A contiguous range of records with the same delivery state.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct StateBatch {
    /// The first offset of the range.
    pub first_offset: i64,
    /// The last offset of the range, inclusive.
    pub last_offset: i64,
    /// 0 available, 2 acknowledged, 4 archived.
    pub delivery_state: i8,
    /// The number of deliveries.
    pub delivery_count: i16,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = WriteShareGroupState, versions = "0-1", flexible = "0+")]
pub struct WriteShareGroupStateResponse {
    /// The topics.
    pub results: Vec<StateResult>,
}

/// The results for the partitions of one topic.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct StateResult {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<PartitionStateResult>,
}

/// One of [`StateResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionStateResult {
    /// Index of the partition.
    pub partition: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
