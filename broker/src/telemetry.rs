//! Metrics, log levels and health state.

pub(crate) mod clients;
pub mod health;
pub(crate) mod log_limiter;
pub mod loggers;
pub mod metrics;
