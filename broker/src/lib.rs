//! A goatQ node, and the `goatq` command.
//!
//! [`cli::main`] runs the command line, and [`server::assembly::RunningNode`] starts and stops a node. See
//! `docs/internals/architecture.md` for an overview.

// The `print!` family that does not panic on a closed pipe.
#[macro_use]
extern crate goatq_cli;

pub mod cli;
pub mod server;
#[cfg(test)]
mod tests;
