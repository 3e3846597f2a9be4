//! DescribeQueues: the figures of the share partitions that a broker leads.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

pub const VERSION: i16 = 10_004;

/// Asks a broker for the share partitions that it leads.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10004", flexible = "10004+")]
pub struct DescribeQueuesRequest {
    /// Empty for all groups.
    pub group: ByteString,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10004", flexible = "10004+")]
pub struct DescribeQueuesResponse {
    pub error_code: i16,
    /// An array of `QueuePartition` in JSON.
    pub partitions: Bytes,
}

/// A share partition as its leader reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePartition {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub depth: i64,
    pub in_flight: i64,
    pub delayed: i64,
    pub dead_lettered: i64,
    pub oldest_age_ms: Option<i64>,
    pub dead_letter_topic: Option<String>,
    /// Why dead letters cannot be written.
    pub dead_letter_error: Option<String>,
}
