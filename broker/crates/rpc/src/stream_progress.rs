//! StreamProgress: what a follower has received and synced during a [stream](crate::fetch_stream).
//!
//! It gets no response. Each entry counts like a FetchAhead for that partition, but changes no fetch session.

use goatq_protocol::wire::{Message, Request};
use goatq_protocol::{ApiKey, Uuid};

use crate::fetch_stream::FetchStreamResponse;

/// The private version of Envelope.
pub const VERSION: i16 = 10_045;

#[derive(Debug, Clone, Message)]
#[message(versions = "10045", flexible = "10045+")]
pub struct StreamProgressRequest {
    pub replica_id: i32,
    pub replica_epoch: i64,
    pub partitions: Vec<PartitionProgress>,
    /// The follower has received this many parts, and waits for none of their syncs. It is 0 while it does.
    pub finished_parts: i32,
    /// Asks the leader to send its last part.
    pub ends_stream: bool,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionProgress {
    pub topic_id: Uuid,
    pub partition: i32,
    pub leader_epoch: i32,
    pub log_start: i64,
    pub log_end: i64,
    /// The leader epoch of the last record, or -1.
    pub last_epoch: i32,
    pub durable_end: i64,
}

impl Request for StreamProgressRequest {
    type Response = FetchStreamResponse;
    const KEY: ApiKey = ApiKey::Envelope;
}
