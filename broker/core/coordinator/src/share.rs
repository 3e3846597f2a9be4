//! The share coordinator (KIP-932), which persists record delivery state per group and partition.
//!
//! A shard holds the share partitions that hash to one `__share_group_state` partition, and is a pure state machine.
//! `state` holds the logic for one share partition, `shard` dispatches events, and `records` defines the log format.
//! `queue` holds the additional state of a queue.

pub mod error;
pub mod queue;
pub mod records;
pub mod runs;
pub mod shard;
pub mod state;
#[cfg(test)]
pub(crate) mod tests;
