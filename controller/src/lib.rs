//! The metadata quorum: openraft around the pure state machine of `goatq-metadata`.
//!
//! - [`raft`]: openraft on a partition log, the state machine that holds the image, and snapshots.
//! - [`service`]: the running controller that the broker uses, [`service::Controller`].
//! - [`recovery`]: rebuilds a lost quorum.
//!
//! The other modules are pure rules for what the metadata does not store: which nodes are alive and well, what their
//! clocks say, whose turn it is to stop, and when an old cluster may [migrate](migration).
//! `docs/internals/controller.md` describes the design.
//!
//! An `async fn` compiles in each crate that polls it. Large ones return or await a `BoxFuture`, so that they and
//! openraft's generics compile once, in this crate.

mod addresses;
pub mod clocks;
mod links;
pub mod liveness;
pub mod migration;
pub mod raft;
mod readiness;
pub mod recovery;
pub mod service;
mod silence;
mod stops;

pub use service::Controller;
