//! A running node's state, and its schema registry.
//!
//! [`Node`] is what API handlers reach. [`schemas`] runs the schema registry.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

mod node;
pub mod profile;
pub mod schemas;
pub mod working_memory;

pub use node::*;
