//! The coordinators' state machines, whose state is stored in Kafka's internal topics.
//!
//! - [`runtime`]: runs one state machine per internal topic partition, with its log, timers and pending calls.
//! - [`group`]: groups and committed offsets, in `__consumer_offsets`.
//! - [`txn`]: transactions, in `__transaction_state`.
//! - [`share`]: share partition delivery state, in `__share_group_state`.

mod footprint;
pub mod group;
pub mod own;
pub mod runtime;
pub mod share;
pub mod txn;
