//! Topic names and automatic topic creation.

pub(crate) mod auto_create;
