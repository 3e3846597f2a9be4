//! Threads, time, memory budgets and telemetry.
//!
//! [`telemetry`] holds metrics, log levels and health, and builds on the other modules.

pub mod budget;
pub mod clock;
pub mod connection_table;
pub mod purgatory;
pub mod re2;
pub mod resources;
#[cfg(feature = "test-support")]
pub mod script_args;
pub mod telemetry;
pub mod threads;
pub mod throttle;

pub use goatq_metadata::backoff;
