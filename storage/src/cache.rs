//! Caches shared by the logs of one directory, so that memory and descriptors do not grow with the data stored.
//!
//! - [`files`]: open files;
//! - [`blocks`]: index blocks of sealed segments;
//! - [`ahead`]: read-ahead for catch-up consumers;
//! - [`direct_reads`]: buffers for direct I/O reads;
//! - [`reads`]: read counters by source;
//! - [`spares`]: removal of the spare files of earlier versions;
//! - [`tail`]: the batches appended last, for consumers that are close to the end.

pub(crate) mod ahead;
pub(crate) mod blocks;
pub(crate) mod direct_reads;
pub(crate) mod files;
mod readers;
pub(crate) mod reads;
pub(crate) mod spares;
pub(crate) mod tail;

pub use reads::ReadCounts;
