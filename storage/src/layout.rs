//! Names and identity files of partition directories.

pub(crate) mod names;
pub mod partition_metadata;
