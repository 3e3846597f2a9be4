//! Background work on local replicas: fetching from leaders, ISR changes, repair, moves, retention and compaction.

mod backlog;
pub mod confirm;
pub mod fetcher;
pub mod in_sync;
pub mod internal_topics;
pub mod moves;
pub mod repair;
pub mod resign;
pub mod scrub;
pub mod stall;
pub mod tasks;
