//! ReadReplica: a broker reads another replica's batches, to repair its own.

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_042;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10042", flexible = "10042+")]
pub struct ReadReplicaRequest {
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10042", flexible = "10042+")]
pub struct ReadReplicaResponse {
    pub error_code: i16,
    pub log_start_offset: i64,
    pub log_end_offset: i64,
    pub high_watermark: i64,
    /// The leader epoch of the record before the requested offset, or -1.
    pub previous_epoch: i32,
    /// The leader epoch of the last record, or -1.
    pub last_epoch: i32,
    pub first_dirty_offset: i64,
    /// Verified batches, committed or not. Empty if the replica lacks the offset.
    pub batches: Bytes,
    /// Without batches: the next offset that the replica may have.
    pub missing_until: i64,
    /// Whether the requested offset is in or after a gap that may come from a damaged base offset.
    #[field(tag = 0)]
    pub is_unconfirmed: bool,
    /// Without batches: whether the replica knows that the object store has the offset.
    #[field(tag = 1)]
    pub is_uploaded: bool,
    /// The partition epoch in which this log counts in a comparison after a crash, or -1.
    #[field(tag = 2, default = "-1")]
    pub partition_epoch: i32,
    /// Without batches: whether the replica has the batch, and has yet to correct its leader epoch.
    #[field(tag = 3)]
    pub is_mislabeled: bool,
}
