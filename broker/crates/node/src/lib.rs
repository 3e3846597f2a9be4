//! A running node's state, coordinators, queues, mirrors and schemas.
//!
//! [`Node`] is what API handlers reach. [`coordinators`] runs the coordinators, [`share`] runs share partitions and
//! queues on their leader, [`mirror`] copies other clusters, and [`schemas`] runs the schema registry.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

pub mod coordinators;
pub mod mirror;
mod node;
pub mod schemas;
pub mod share;
pub mod working_memory;

pub use node::*;
