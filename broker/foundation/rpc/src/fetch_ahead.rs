//! FetchAhead: a follower's Fetch while it is still syncing.
//!
//! The offsets of a plain Fetch acknowledge everything below them. This request names the lower offsets that are
//! durable. It is a request of its own, so that a leader that does not know it cannot count the wrong offsets.

use bytes::Bytes;
use goatq_protocol::message::fetch::FetchResponse;
use goatq_protocol::wire::{Message, Request};
use goatq_protocol::{ApiKey, Uuid};

pub const VERSION: i16 = 10_009;
/// The version of the enclosed Fetch request and of the response.
pub const FETCH_VERSION: i16 = 18;

#[derive(Debug, Clone, Message)]
#[message(versions = "10009", flexible = "10009+")]
pub struct FetchAheadRequest {
    /// The body of a Fetch request.
    pub fetch: Bytes,
    /// Every partition of the fetch session that is not durable up to its fetch offset.
    pub syncing: Vec<SyncingPartition>,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct SyncingPartition {
    pub topic_id: Uuid,
    pub partition: i32,
    pub durable_end: i64,
}

impl Request for FetchAheadRequest {
    type Response = FetchResponse;
    const KEY: ApiKey = ApiKey::Envelope;
}
