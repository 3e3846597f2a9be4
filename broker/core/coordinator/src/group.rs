//! The group coordinator: committed offsets and four group protocols.
//!
//! The modules form layers, listed from the bottom. A module imports only modules that precede it.
//!
//! 1. Shared types. `error` and `state` hold plain values, and `rules` holds the configured limits. `records` defines
//!    the log formats, and `request` the requests and responses. `uncommitted` and `offsets` store offsets. `context`
//!    collects the effects of one event. `table` and `sizes` count memory, and `schedule` times the assignments.
//! 2. One state machine per protocol: `classic`, `consumer` (KIP-848), `share` (KIP-932) and `streams` (KIP-1071).
//!    Each handles a single group, and none imports another.
//! 3. `shard` holds the groups of one `__consumer_offsets` partition. It dispatches events and converts groups between
//!    protocols.
//!
//! All of them are pure: they have no clock, randomness or I/O.

mod classic;
pub mod consumer;
mod context;
pub mod error;
mod offsets;
pub(crate) mod records;
pub mod request;
pub mod rules;
mod schedule;
pub mod shard;
pub mod share;
mod sizes;
pub mod state;
pub mod streams;
mod table;
#[cfg(test)]
mod tests;
mod uncommitted;
