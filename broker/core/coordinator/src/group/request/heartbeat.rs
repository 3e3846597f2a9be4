//! The heartbeat result that consumer groups and share groups have in common.

use crate::group::state::partitions::Partitions;

/// The result of a consumer or share group heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeartbeatResult {
    pub epoch: i32,
    pub interval_ms: i32,
    /// The member's assignment, if it needs to be sent.
    pub assignment: Option<Partitions>,
}
