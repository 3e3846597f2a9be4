//! This node as a cluster member: metadata, broker registration and connections to other nodes.

pub(crate) mod auto_create;
pub(crate) mod clocks;
pub(crate) mod dialer;
pub(crate) mod fencing;
pub(crate) mod inter_broker;
pub(crate) mod lifecycle;
pub(crate) mod lost;
pub(crate) mod metadata;
pub(crate) mod peers;
pub(crate) mod probes;
pub(crate) mod quorum;
pub(crate) mod restarts;
pub(crate) mod unclean_election;
