//! The broker: networking, APIs, partitions, fetch sessions and coordinators.
//!
//! - [`net`]: listeners, connections and framing.
//! - [`api`]: one file per API, dispatched through one table.
//! - [`partition`]: local partitions, with their log and leader state.
//! - [`replication`]: the leader and follower state machines.
//! - [`purgatory`]: delayed requests waiting for offsets.
//! - `share`: record acquisition for share groups.
//! - [`security`]: authentication, authorization and encryption.
//! - [`fetch`]: fetch sessions and read limits.
//! - `quorum`: the metadata quorum's transport; `lifecycle`: broker registration and heartbeats.
//! - [`config`]: config keys, their sources and typed views.
//! - [`node`]: the state available to request handlers.
//! - [`assembly`]: node startup and shutdown.
//! - [`threads`], [`health`]: thread pools and node health.
//! - [`cli`]: the `goatq` command line.
//! - [`clock`]: the injected time source.
//!
//! See the crate's `README.md` for an overview.

pub mod api;
pub mod assembly;
mod backoff;
pub mod cli;
pub mod clock;
pub mod config;
pub(crate) mod coordinator;
pub(crate) mod directories;
pub mod fetch;
pub(crate) mod fetcher;
mod healing;
pub mod health;
pub mod http;
pub(crate) mod in_sync;
pub(crate) mod lifecycle;
mod log_limiter;
pub mod loggers;
pub(crate) mod metadata;
pub mod metrics;
pub(crate) mod moves;
pub mod net;
pub mod node;
pub mod partition;
pub(crate) mod producer_ids;
pub mod purgatory;
pub(crate) mod quorum;
pub(crate) mod quotas;
mod re2;
pub mod replication;
mod report;
pub(crate) mod scrape;
#[cfg(test)]
pub(crate) mod script_args;
pub mod security;
pub(crate) mod share;
pub(crate) mod tasks;
pub mod threads;
pub(crate) mod topics;
