//! This node as a cluster member: metadata, broker registration and connections to other nodes.

pub mod auto_create;
pub mod clocks;
pub mod dialer;
pub mod fencing;
pub mod inter_broker;
pub mod lifecycle;
pub mod lost;
pub mod metadata;
pub mod peers;
pub mod probes;
pub mod quorum;
pub mod restarts;
pub mod unclean_election;
