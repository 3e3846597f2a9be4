//! Classic groups (KIP-62, 345, 394, 429, 800, 814): all members join a generation, and their leader computes the
//! assignment.
//!
//! `group` and `member` hold the data. `join`, `sync`, `heartbeat` and `leave` handle the requests, and `rebalance`
//! holds the transitions that those four share.

mod describe;
mod group;
mod heartbeat;
mod join;
mod leave;
mod member;
mod offsets;
mod rebalance;
mod sync;

pub(super) use group::Group;
