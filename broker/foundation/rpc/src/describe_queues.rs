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
    /// Whether the backlog is at its size limit.
    #[serde(default)]
    pub full: bool,
    /// Whether waiting records fill the look-ahead, so that later ones cannot be delivered.
    #[serde(default)]
    pub blocked: bool,
    /// Whether records wait because the leader cannot read them.
    #[serde(default)]
    pub unreadable: bool,
    /// The records that were deleted while unfinished, for an hour after the last of them.
    #[serde(default)]
    pub lost: u64,
    /// Whether workers get no new records.
    #[serde(default)]
    pub paused: bool,
}

impl QueuePartition {
    /// Describes what keeps records from entering or leaving the partition, or has taken them.
    pub fn obstacle(&self) -> Option<String> {
        let what = match () {
            () if self.unreadable => "has jobs that its leader cannot read; the leader's log gives the cause",
            () if self.full && self.paused => {
                "is full; resume the queue, or raise queue.max.depth or the topic's retention.bytes"
            }
            () if self.full => "is full; add workers, or raise queue.max.depth or the topic's retention.bytes",
            () if self.blocked => {
                "delivers no later records, because waiting ones fill its look-ahead; raise queue.lookahead.records"
            }
            () if self.lost > 0 => &format!("lost up to {} unfinished jobs to DeleteRecords or retention", self.lost),
            () => return None,
        };
        Some(format!("partition {}-{} {what}", self.topic, self.partition))
    }
}
