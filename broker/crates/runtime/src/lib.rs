//! Threads, time, memory budgets and telemetry.
//!
//! [`telemetry`] holds metrics, log levels and health, and builds on the other modules.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

mod compat;
mod runtime;
pub mod telemetry;

pub use runtime::*;
