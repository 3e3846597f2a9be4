//! Background work on local replicas: fetching from leaders, ISR changes, repair, moves, retention and compaction.

pub(crate) mod fetcher;
pub(crate) mod in_sync;
pub(crate) mod moves;
pub(crate) mod repair;
pub(crate) mod resign;
pub(crate) mod stall;
pub(crate) mod tasks;
pub(crate) mod tiering;
