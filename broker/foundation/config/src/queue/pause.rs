//! The pause of a queue. It is a group config, so it reaches every leader, mirror and backup as the other settings do.

use goatq_metadata::format::Gate;
use goatq_metadata::image::{ConfigResource, MetadataImage};

use super::{Overrides, Values};
use crate::table;

/// The group config that pauses a queue.
pub const PAUSED: &str = "queue.paused";

/// Returns whether a group's configs pause it.
pub fn is_set(overrides: &Overrides) -> bool {
    overrides.contains_key(PAUSED) && Values(overrides, table::group_key).flag(PAUSED)
}

pub fn is_paused(image: &MetadataImage, group: &str) -> bool {
    image.config(&ConfigResource::group(group)).is_some_and(is_set)
}

/// Refuses a pause while brokers that ignore it may run.
pub fn require_level(level: i16) -> Result<(), String> {
    let needed = Gate::QueuePause.level();
    if level >= needed {
        return Ok(());
    }
    Err(format!(
        "Pausing a queue needs format level {needed}, but the cluster is at level {level}. Upgrade all nodes, and run \
         `goatq cluster upgrade`."
    ))
}
