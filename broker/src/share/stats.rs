//! The figures of share partitions, for metrics and the DescribeQueues request.

use serde::{Deserialize, Serialize};

/// The state of one share partition on its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct QueueStats {
    /// Unfinished records, including those in flight and delayed.
    pub(crate) depth: i64,
    pub(crate) in_flight: i64,
    pub(crate) delayed: i64,
    pub(crate) dead_lettered: i64,
    /// Since when the oldest unfinished record has been due.
    pub(crate) oldest_ms: Option<i64>,
}

/// A share partition as its leader reports it. See [`QueueStats`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueuePartition {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) depth: i64,
    pub(crate) in_flight: i64,
    pub(crate) delayed: i64,
    pub(crate) dead_lettered: i64,
    pub(crate) oldest_age_ms: Option<i64>,
    pub(crate) dead_letter_topic: Option<String>,
    /// Why dead letters cannot be written.
    pub(crate) dead_letter_error: Option<String>,
}
