//! Threads and scheduling.
//!
//! - [`workers`]: the network threads that serve connections.
//! - [`balance`]: how many of them are active, and which connections each one serves.
//! - [`pace`]: adaptive delays that let a thread batch requests.
//! - `commit_pace`: the same delays for group commit.
//! - `idle`: the machine's idle CPU time.
//! - `background`: a runtime for bulk transfers.
//! - [`offload`]: blocking work.

pub(crate) mod background;
pub mod balance;
pub(crate) mod commit_pace;
pub(crate) mod idle;
pub mod offload;
pub mod pace;
pub mod workers;
