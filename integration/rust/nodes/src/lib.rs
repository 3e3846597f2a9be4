//! The integration test harness: real node processes and real clients.
//!
//! - [`node`]: starts, kills and restarts a `goatq` process with its own port and directory.
//! - [`cluster`]: a cluster of such nodes.
//! - [`client`]: librdkafka helpers.
//! - [`client_log`]: captures librdkafka's log.
//! - [`workload`]: produces to a topic and tracks acknowledgements.
//! - [`peer`]: a raw protocol connection.
//! - [`ledger`]: checks acknowledgements against the log.
//! - [`crash_image`]: power-loss tests on real file systems.
//! - [`traffic`]: history-recording clients and their checks, for both simulations and real processes.
//! - [`faults`]: the fault matrix on real processes.
//! - [`privileged`]: the `main` of a test that needs root.
//!
//! `tests/` uses these modules; `clients/` holds the programs of the third-party client matrix.

#![allow(clippy::disallowed_methods, reason = "a harness of real processes reads files and waits in real time")]

pub mod client;
pub mod client_log;
pub mod cluster;
pub mod crash_image;
pub mod faults;
pub mod ledger;
pub mod node;
pub mod privileged;
pub mod workload;

pub use goatq_launcher::peer;
pub use goatq_traffic as traffic;
