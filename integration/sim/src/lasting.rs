//! The parts of a run with lasting faults. [`super::simulation::run_lasting`] drives them.
//!
//! - `topology`: the nodes, their roles and their settings. `fault`: what breaks, and which nodes that excuses.
//! - `network`: connections that can be cut by port and direction. `socket`: their ends, for nodes and clients.
//! - `checks`: what must hold while the fault lasts. [`log_lines`]: counts what the nodes log.

pub(super) mod checks;
pub(super) mod fault;
pub mod log_lines;
pub(super) mod network;
pub(super) mod socket;
pub(super) mod topology;
