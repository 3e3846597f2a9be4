//! A running node's state, its schema registry and its part of the audit trail.
//!
//! [`Node`] is what API handlers reach. [`schemas`] runs the schema registry.

pub mod audit_trail;
mod node;
pub mod profile;
pub mod schemas;
pub mod working_memory;

pub use node::*;
