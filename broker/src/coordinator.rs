//! Coordinators, whose state is stored in Kafka's internal topics.
//!
//! - [`runtime`]: runs one state machine per internal topic partition, with its log, timers and pending calls.
//! - [`group`]: groups and committed offsets, in `__consumer_offsets`.
//! - [`txn`]: transactions, in `__transaction_state`.
//! - [`share`]: share partition delivery state, in `__share_group_state`.
//! - [`placement`]: tracks which internal topic partitions this node coordinates.

pub(crate) mod group;
pub(crate) mod own;
pub(crate) mod placement;
pub(crate) mod producer_ids;
pub(crate) mod runtime;
pub(crate) mod share;
pub(crate) mod txn;
