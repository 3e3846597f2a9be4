//! The cluster's metadata, and the rules that change it. `goatq-controller` replicates it.
//!
//! ```text
//! command -> decide -> records -> replay -> image
//! ```
//!
//! - [`record`]: the records of the metadata log. [`image`]: the resulting state. [`replay`](replay::replay): applies
//!   records to the image.
//! - [`decide`]: commands, their rules and their responses. Shared rules: [`topic_name`], [`placement`], [`election`],
//!   [`durability`], [`capacity`], [`feature`], [`mod@format`], [`origin`].
//! - [`balance`]: replica moves that balance the brokers.
//! - [`backoff`], [`entropy`], [`silence`], [`stall`]: what the quorum and the broker both need.
//! - [`planted`]: defects that simulations must find.
//!
//! The crate is pure: it does no I/O, spawns no tasks and takes time and randomness as arguments.
//! `docs/internals/controller.md` describes the design.

pub mod backoff;
pub mod balance;
pub mod capacity;
pub mod decide;
pub mod durability;
pub mod election;
pub mod entropy;
mod error;
pub mod feature;
pub mod format;
pub mod image;
pub mod origin;
pub mod placement;
pub mod planted;
pub mod record;
pub mod replay;
pub mod silence;
pub mod stall;
pub mod topic_name;

pub use error::SubmitError;
