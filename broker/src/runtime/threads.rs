//! Threads and scheduling.
//!
//! - [`workers`]: the network threads that serve connections.
//! - `activity`: what a network thread is doing, for batching.
//! - `commit`: the group commit threads.
//! - `tuning`: optional delays and rate limits.
//! - [`offload`]: blocking work.

pub(crate) mod activity;
pub(crate) mod background;
pub(crate) mod commit;
pub mod offload;
pub(crate) mod sockets;
pub(crate) mod tuning;
pub mod workers;

// Public policies of the last release. The broker does not use them.
#[doc(hidden)]
pub mod balance;
#[doc(hidden)]
pub mod pace;
