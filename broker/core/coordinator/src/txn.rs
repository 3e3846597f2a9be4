//! The transaction coordinator: atomic writes across partitions and group offsets (KIP-98, KIP-447, KIP-890).
//!
//! A shard holds the transactional ids that hash to one `__transaction_state` partition, and is a pure state machine.
//! `state` holds the logic for one id, `shard` dispatches events, and `records` defines the log format.

pub mod error;
pub mod memory;
mod records;
pub mod request;
pub mod shard;
pub mod state;
#[cfg(test)]
mod tests;
pub mod wire;
