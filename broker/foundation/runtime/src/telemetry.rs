//! Metrics, log levels and health state.

pub mod clients;
pub mod health;
pub mod log_limiter;
pub mod loggers;
pub mod metrics;
pub mod traffic;
