//! A running node's state, and its schema registry.
//!
//! [`Node`] is what API handlers reach. [`schemas`] runs the schema registry.

mod node;
pub mod profile;
pub mod schemas;
pub mod working_memory;

pub use node::*;
