//! The broker: networking, APIs, partitions, fetch sessions and coordinators.
//!
//! - [`net`]: listeners, connections and framing.
//! - [`api`]: one file per API, dispatched through one table.
//! - [`partition`]: local partitions, with their log and leader state.
//! - [`replication`]: the leader and follower state machines.
//! - [`runtime::purgatory`]: delayed requests waiting for offsets.
//! - `share`: record acquisition for share groups.
//! - [`security`]: authentication, authorization and encryption.
//! - [`fetch`]: fetch sessions and read limits.
//! - `quorum`: the metadata quorum's transport; `lifecycle`: broker registration and heartbeats.
//! - [`config`]: config keys, their sources and typed views.
//! - [`node`]: the state available to request handlers.
//! - [`server::assembly`]: node startup and shutdown.
//! - [`runtime::threads`], [`telemetry::health`]: thread pools and node health.
//! - [`cli`]: the `goatq` command line.
//! - [`runtime::clock`]: the injected time source.
//!
//! See the crate's `README.md` for an overview.

pub mod api;
pub mod cli;
mod cluster;
mod compat;
pub mod config;
pub(crate) mod coordinator;
pub mod fetch;
pub mod net;
pub mod node;
pub mod partition;
mod replica;
pub mod replication;
pub mod runtime;
pub mod security;
pub mod server;
pub(crate) mod share;
pub mod telemetry;

#[doc(hidden)]
pub use compat::*;
