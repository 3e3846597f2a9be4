//! Runs the coordinators' state machines on this node's partitions, and routes requests to them.
//!
//! - [`group`], [`txn`] and [`share`]: what the API handlers call.
//! - [`placement`]: tracks which internal topic partitions this node coordinates.
//! - `partition_log`: a partition as the log of a shard.
//! - [`producer_ids`]: takes blocks of producer ids from the controller.

pub mod group;
mod partition_log;
pub mod placement;
pub mod producer_ids;
pub mod share;
pub mod txn;
