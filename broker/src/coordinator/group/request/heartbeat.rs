//! The heartbeat result that consumer groups and share groups have in common.

use crate::coordinator::group::state::partitions::Partitions;

/// The result of a consumer or share group heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HeartbeatResult {
    pub(crate) epoch: i32,
    pub(crate) interval_ms: i32,
    /// The member's assignment, if it needs to be sent.
    pub(crate) assignment: Option<Partitions>,
}
