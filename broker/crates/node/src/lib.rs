//! A running node's state, coordinators, queues and mirrors.
//!
//! [`Node`] is what API handlers reach. [`coordinators`] runs the coordinators, [`share`] runs share partitions and
//! queues on their leader, and [`mirror`] copies other clusters.
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

pub mod coordinators;
pub mod mirror;
mod node;
pub mod share;

pub use node::*;
