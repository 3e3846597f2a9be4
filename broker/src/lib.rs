//! A goatQ node, and the `goatq` command.
//!
//! [`server::assembly::RunningNode`] starts a node inside a program, and [`cli::main`] runs the command line. The other
//! modules re-export items of the internal crates, which `README.md` lists. See `docs/internals/architecture.md` for an
//! overview.

// The `print!` family that does not panic on a closed pipe.
#[macro_use]
extern crate goatq_cli;

pub mod cli;
mod compat;
pub mod server;
#[cfg(test)]
mod tests;

pub use compat::paths::{api, config, fetch, net, node, partition, replication, runtime, security, telemetry};
pub use goatq_admin::backup::simulated::BackupCommand;
pub use runtime::{clock, purgatory, threads};
pub use server::{assembly, http};
pub use telemetry::{health, loggers, metrics};
