//! Tests of the controller crate through its public API. They share one binary to save build time.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod liveness;
mod raft;
