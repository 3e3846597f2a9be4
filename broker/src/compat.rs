//! Paths of the last release, kept so that programs written against it still compile.
//!
//! Old names inside a module that still exists are `#[doc(hidden)]` items of that module.

pub use crate::runtime::clock;
pub use crate::runtime::purgatory;
pub use crate::runtime::threads;
pub use crate::server::assembly;
pub use crate::server::http;
pub use crate::telemetry::health;
pub use crate::telemetry::loggers;
pub use crate::telemetry::metrics;
