//! Removing records from a log: retention, truncation and compaction.

pub(crate) mod compact;
pub(super) mod compaction;
pub(super) mod retention;
pub(super) mod salvage;
pub(super) mod thin;
mod tiering;
pub(super) mod truncate;
