//! The broker: network, APIs, partitions, replication and coordinators.
//!
//! Each module imports only those below it in this list.
//!
//! - [`cli`]: the `goatq` command.
//! - [`server`]: starts and stops a node, and serves metrics and health over HTTP.
//! - `admin`: administrative operations as a Kafka client, for the command line and the console.
//! - [`api`]: one handler per Kafka API.
//! - [`node`]: the state that handlers use.
//! - `mirror`: copies of other clusters' topics.
//! - `share`: share partitions and share sessions.
//! - `coordinator`: the group, transaction and share coordinators.
//! - `replica`: fetching from leaders, ISR changes, repair, moves, retention, compaction and uploads.
//! - `cluster`: metadata, broker registration and connections to other nodes.
//! - [`partition`]: local partitions and log directories.
//! - `remote`: the part of a tiered partition that is in the object store.
//! - [`fetch`]: fetch sessions and read planning.
//! - [`net`]: listeners, connections and framing.
//! - [`config`]: configuration keys, sources and typed views.
//! - [`security`]: TLS, SASL, ACLs and quotas.
//! - [`replication`]: the leader and follower state machines.
//! - [`telemetry`]: metrics, log levels and health state.
//! - `objects`: the object store client and formats, for tiered storage and backups.
//! - [`runtime`]: threads, time and memory budgets.
//!
//! See `docs/architecture.md` for an overview.

mod admin;
pub mod api;
pub mod cli;
mod cluster;
mod compat;
pub mod config;
pub(crate) mod coordinator;
pub mod fetch;
mod mirror;
pub mod net;
pub mod node;
mod objects;
pub mod partition;
mod remote;
mod replica;
pub mod replication;
pub mod runtime;
pub mod security;
pub mod server;
pub(crate) mod share;
pub mod telemetry;

#[doc(hidden)]
pub use admin::backup::simulated::BackupCommand;
#[doc(hidden)]
pub use compat::*;
