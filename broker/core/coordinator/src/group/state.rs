//! The plain values that records store and that requests and responses carry, with one module per protocol.

pub(super) mod classic;
pub(super) mod consumer;
pub(super) mod partitions;
pub(super) mod share;
pub(super) mod streams;

use std::time::Duration;

pub use classic::GroupState;

/// Converts wire milliseconds to a duration, treating negative values as zero.
pub(super) fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
