//! The typed view of a streams group's configuration.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{MemberTimes, Values};
use crate::check::list_items;
use crate::layers::Layers;

/// A streams group's effective configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsSettings {
    pub timeouts: MemberTimes,
    pub initial_rebalance_delay: Duration,
    pub assignment_interval_ms: i64,
    pub offloads_assignor: bool,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: i64,
    pub standby_replicas: usize,
    pub rack_aware_tags: Vec<String>,
    pub max_members: usize,
}

impl StreamsSettings {
    /// Resolves a group's `overrides` against the broker's config layers.
    pub fn build(overrides: Option<&BTreeMap<String, String>>, layers: &Layers<'_>) -> Self {
        let none = BTreeMap::new();
        let values = Values { overrides: overrides.unwrap_or(&none), layers };
        Self {
            timeouts: values.times("streams.session.timeout.ms", "streams.heartbeat.interval.ms"),
            initial_rebalance_delay: Duration::from_millis(values.number("streams.initial.rebalance.delay.ms")),
            assignment_interval_ms: values.number("streams.assignment.interval.ms"),
            offloads_assignor: layers.flag("group.streams.assignor.offload.enable").unwrap_or(false),
            task_offset_interval_ms: values.number("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: values.number("streams.acceptable.recovery.lag"),
            standby_replicas: values.number("streams.num.standby.replicas"),
            rack_aware_tags: list_items(values.text("streams.rack.aware.assignment.tags")).map(str::to_owned).collect(),
            max_members: layers.get("group.streams.max.size").unwrap_or(usize::MAX),
        }
    }
}
