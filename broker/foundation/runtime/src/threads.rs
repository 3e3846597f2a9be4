//! Threads and scheduling.
//!
//! - [`workers`]: the network threads that serve connections.
//! - `activity`: what a network thread is doing, for batching.
//! - `commit`: the group commit threads.
//! - `heap`: the memory of idle threads.
//! - `tuning`: optional delays and rate limits.
//! - `turns`: how connections share a network thread.
//! - [`offload`]: blocking work.
//! - `outside`: reads of files that may hang.

pub mod activity;
pub mod background;
pub mod commit;
pub mod heap;
pub mod offload;
pub mod outside;
mod pacer;
pub mod sockets;
pub mod tuning;
pub mod turns;
pub mod workers;
