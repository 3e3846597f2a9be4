//! What the logs of one directory share so that memory and descriptors do not grow with the data stored.
//!
//! - [`files`]: which files are held open;
//! - [`blocks`]: blocks of the indexes of sealed segments;
//! - [`ahead`]: parts of segments on their way for readers of cold data;
//! - [`direct_reads`]: memory for what is read past the page cache;
//! - [`reads`]: how much was read from where;
//! - [`spares`]: removal of the spare files of earlier versions;
//! - [`tail`]: the batches appended last, for consumers that are close to the end.

pub(crate) mod ahead;
pub(crate) mod blocks;
mod depth;
pub(crate) mod direct_reads;
pub(crate) mod files;
pub(crate) mod reads;
pub(crate) mod spares;
pub(crate) mod tail;

pub use reads::ReadCounts;
