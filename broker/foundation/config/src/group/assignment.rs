//! When and where the coordinator computes a group's assignments (KIP-1263).

use std::collections::BTreeMap;
use std::time::Duration;

use super::Values;
use crate::layers::Layers;

type Overrides<'a> = Option<&'a BTreeMap<String, String>>;

/// The default computes every assignment at once, within the request.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct AssignmentSettings {
    /// The minimum time between two assignments.
    pub interval: Duration,
    /// Whether a background thread computes large assignments.
    pub offloads: bool,
}

impl AssignmentSettings {
    pub fn of_consumer_group(overrides: Overrides<'_>, layers: &Layers<'_>) -> Self {
        Self::build("consumer.assignment.interval.ms", "group.consumer.assignor.offload.enable", overrides, layers)
    }

    pub fn of_share_group(overrides: Overrides<'_>, layers: &Layers<'_>) -> Self {
        Self::build("share.assignment.interval.ms", "group.share.assignor.offload.enable", overrides, layers)
    }

    fn build(interval_key: &str, offload_key: &'static str, overrides: Overrides<'_>, layers: &Layers<'_>) -> Self {
        let none = BTreeMap::new();
        let values = Values { overrides: overrides.unwrap_or(&none), layers };
        Self {
            interval: Duration::from_millis(values.number(interval_key)),
            offloads: layers.flag(offload_key).unwrap_or(false),
        }
    }
}
