//! Metrics, log levels and health state.

pub mod health;
pub(crate) mod log_limiter;
pub mod loggers;
pub mod metrics;
