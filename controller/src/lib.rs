//! The metadata quorum: openraft around a pure metadata state machine.
//!
//! - [`record`]: metadata log records. [`image`]: the resulting state. [`replay`](replay::replay): applies records to
//!   the image.
//! - [`decide`]: controller requests, their rules and their responses. Shared rules: [`topic_name`], [`placement`],
//!   [`election`], [`feature`], [`mod@format`]. [`liveness`]: broker sessions and heartbeats. [`balance`]: replica
//!   moves that balance the brokers. [`clocks`]: the time that most nodes agree on.
//! - [`raft`]: openraft on a partition log, the state machine that holds the image, and snapshots.
//! - [`service`]: the running controller that the broker uses, [`service::Controller`].
//! - [`planted`]: defects that simulations must find.
//!
//! Everything except `raft` and `service` is pure: it does no I/O, spawns no tasks and takes time and randomness as
//! arguments. `docs/internals/controller.md` describes the design.
//!
//! An `async fn` compiles in each crate that polls it. Large ones return or await a `BoxFuture`, so that they and
//! openraft's generics compile once, in this crate.

mod addresses;
pub mod backoff;
pub mod balance;
pub mod capacity;
pub mod clocks;
pub mod decide;
pub mod durability;
pub mod election;
pub mod entropy;
pub mod feature;
pub mod format;
pub mod image;
mod links;
pub mod liveness;
pub mod migration;
pub mod placement;
pub mod planted;
pub mod raft;
mod readiness;
pub mod record;
pub mod recovery;
pub mod replay;
pub mod service;
mod silence;
pub mod stall;
mod stops;
pub mod topic_name;

pub use service::Controller;
