//! Metadata, connections to other nodes, and the work of replicas.
//!
//! [`replica`] fetches, changes the ISR, repairs and compacts, and [`tiering`] uploads. Both build on the other
//! modules, which apply metadata, register the broker and connect to other nodes.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

mod cluster;
pub mod replica;
pub mod tiering;

pub use cluster::*;
