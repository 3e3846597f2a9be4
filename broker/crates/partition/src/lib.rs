//! Local partitions, the replication rules and reads.
//!
//! [`Partition`] builds on [`replication`] (the pure leader and follower rules), [`fetch`] (sessions and read
//! planning) and [`remote`] (the part of a partition that is in the object store).
//!
//! This crate is internal to `goatq-broker`. Its items change between releases.

#![allow(missing_docs, rustdoc::private_intra_doc_links, reason = "an internal crate")]

mod compat;
pub mod fetch;
mod partition;
mod producer_memory;
pub mod remote;
pub mod replication;

pub use partition::*;
pub use producer_memory::ProducerMemory;
