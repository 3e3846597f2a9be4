//! Consumer group offsets, lag and members, collected at scrape time under kafka_exporter's metric names.

pub mod history;
pub mod remote;

/// A snapshot of a group and its committed offsets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupSnapshot {
    /// Group id.
    pub group: String,
    /// State by Kafka's name: Stable, Empty, PreparingRebalance, CompletingRebalance, Dead.
    pub state: &'static str,
    /// Current member count.
    pub members: usize,
    /// Committed offsets: topic, partition, offset.
    pub offsets: Vec<(String, i32, i64)>,
}

/// Supplies groups at scrape time. Implemented by the group coordinator.
pub trait GroupSource: Send + Sync + 'static {
    /// Returns up to `max_groups` groups that this node coordinates, ordered by id.
    fn groups(&self, max_groups: usize) -> Vec<GroupSnapshot>;
}
