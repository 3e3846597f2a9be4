//! QueueState: a partition leader loads or writes a queue's state on the share coordinator.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::write_share_group_state::StateBatch;
use goatq_protocol::wire::Message;

/// The private version of Envelope that carries [`QueueStateRequest`].
pub const VERSION: i16 = 10_005;

/// The part of a queue's state that every write replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct QueueHead {
    /// Grows with each load, which fences writes from earlier loads in the same leader epoch.
    pub generation: i64,
    /// Orders the writes of one generation.
    pub sequence: i64,
    /// The pages describe the offsets below this one. -1 before the first write.
    #[field(default = "-1")]
    pub end_offset: i64,
    /// The number of records that were dead-lettered.
    pub dead_lettered: i64,
    /// The offset at which the group began, if it skipped earlier records.
    #[field(tag = 0, default = "0")]
    pub skipped_end: i64,
}

/// A page. In a write, empty data deletes it.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QueuePage {
    pub number: i64,
    pub data: Bytes,
}

/// A state update from a queue's leader.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct QueueChange {
    pub state_epoch: i32,
    pub head: QueueHead,
    pub start_offset: i64,
    pub delivery_complete_count: i32,
    pub pages: Vec<QueuePage>,
}

/// Writes `change`, or loads the share partition if there is none.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
pub struct QueueStateRequest {
    pub group_id: ByteString,
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    /// Whether a load gives the share partition a head if it has none.
    pub create: bool,
    pub change: Option<QueueChange>,
    /// Reads the state without fencing the leader.
    #[field(tag = 0)]
    pub peek: bool,
}

/// Only `error_code` is set in the response to a write.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
pub struct QueueStateResponse {
    pub error_code: i16,
    pub state_epoch: i32,
    pub start_offset: i64,
    pub state_batches: Vec<StateBatch>,
    pub head: Option<QueueHead>,
    pub pages: Vec<QueuePage>,
}
