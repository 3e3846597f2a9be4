//! Metadata, connections to other nodes, and the work of replicas.
//!
//! [`replica`] fetches, changes the ISR, repairs and compacts, and [`tiering`] uploads. Both build on the other
//! modules, which apply metadata, register the broker and connect to other nodes.

pub mod auto_create;
pub mod clocks;
pub mod confirmations;
pub mod dialer;
pub mod fencing;
pub mod inter_broker;
pub mod lifecycle;
pub mod lost;
pub mod metadata;
pub mod peers;
pub mod probes;
pub mod quorum;
pub mod replica;
pub mod restarts;
pub mod tiering;
pub mod unclean_election;
