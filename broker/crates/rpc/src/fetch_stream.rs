//! FetchStream: a follower's Fetch whose response comes in *parts*, as the records arrive.
//!
//! All parts have the request's correlation id. Together they keep its `max_wait_ms` and `max_bytes`, and each one
//! advances the session epoch. Meanwhile the follower sends [`crate::stream_progress`].
//!
//! ApiVersions lists this request for other brokers, because a leader that does not know it closes the connection.

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::message::fetch::FetchResponse;
use goatq_protocol::wire::{DecodeError, EncodeError, Field, Message, Reader, Writer};

use crate::fetch_ahead::{FETCH_VERSION, SyncingPartition};

/// The private version of Envelope.
pub const VERSION: i16 = 10_044;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10044", flexible = "10044+")]
pub struct FetchStreamRequest {
    /// The body of a Fetch request.
    pub fetch: Bytes,
    /// As in FetchAhead.
    pub syncing: Vec<SyncingPartition>,
    /// The stream ends when the leader has had no records for this long.
    pub max_idle_ms: i32,
    /// Whether consumers read from the follower, which then needs each high watermark at once.
    pub has_consumers: bool,
}

/// One part.
#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10044", flexible = "10044+")]
pub struct FetchStreamResponse {
    pub fetch: Fetched,
    /// The partitions of this part that were not read from the session's position, but from the end of an earlier part.
    pub starts: Vec<PartitionStart>,
    pub is_last: bool,
}

/// Where a follower's log must end for a partition's part to apply.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionStart {
    pub topic_id: Uuid,
    pub partition: i32,
    pub offset: i64,
    pub last_epoch: i32,
}

/// A Fetch response in [`FETCH_VERSION`]. Its records are not copied, as they would be into a field of bytes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Fetched(pub FetchResponse);

impl Message for Fetched {
    const FIELDS: &'static [Field] = FetchResponse::FIELDS;

    fn decode(reader: &mut Reader, _version: i16) -> Result<Self, DecodeError> {
        FetchResponse::decode(reader, FETCH_VERSION).map(Self)
    }

    fn encode(&self, writer: &mut Writer, _version: i16) -> Result<(), EncodeError> {
        self.0.encode(writer, FETCH_VERSION)
    }
}
