//! What this broker tells the balancer about its fitness for more replicas.

use std::collections::BTreeMap;

use goatq_config::table::topic_key;
use goatq_metadata::balance::defaults::{COORDINATOR_KEYS, TOPIC_KEYS};
use goatq_metadata::balance::safeguards::BrokerProfile;
use goatq_storage::health::Reserve;
use goatq_storage::log_dir::LogDir;

use crate::node::Node;

/// The share of the limit on open files that docs/reference/limits.md asks for.
const DESCRIPTORS_PER_REPLICA: u64 = 2;

/// Reads no disk and no log.
pub fn of(node: &Node) -> BrokerProfile {
    let dirs = &node.directories;
    let usable = Vec::from_iter(dirs.open().iter().map(|dir| usable_bytes(node, dir)));
    let lacks_descriptors = node.health.problems_by_check().get("descriptors").is_some_and(|it| !it.is_empty());
    let descriptors = if lacks_descriptors { 0 } else { node.config.machine().open_files };
    BrokerProfile {
        usable_bytes: Some(usable.iter().copied().fold(0, u64::saturating_add)),
        next_dir_bytes: usable.get(dirs.select_for_new_replica(&dirs.log_counts())).copied(),
        max_replicas: usize::try_from(descriptors / DESCRIPTORS_PER_REPLICA).ok(),
        defaults: defaults(node),
        listeners: Some(node.config.current().network.listeners.iter().map(|it| it.name.clone()).collect()),
        has_object_store: Some(node.tiering.store.is_configured()),
        unreachable: node.controller.unreachable_brokers(),
    }
}

fn usable_bytes(node: &Node, dir: &LogDir) -> u64 {
    let health = dir.health();
    if health.is_poisoned()
        || health.stall().is_suspended()
        || !health.has_space()
        || node.directories.is_cordoned(dir.path())
    {
        return 0;
    }
    let config = node.config.current();
    let reserve = Reserve { bytes: config.log.reserve_bytes, percent: config.log.reserve_percent };
    health.last_space().map_or(0, |space| space.available.saturating_sub(reserve.on(space)))
}

fn defaults(node: &Node) -> BTreeMap<String, String> {
    node.config.with_layers(|layers| {
        let topics = TOPIC_KEYS.into_iter().filter_map(|key| Some((key, layers.topic_default(topic_key(key)?)?)));
        let coordinators = COORDINATOR_KEYS.into_iter().filter_map(|(key, _)| Some((key, layers.value(key)?.into())));
        topics.chain(coordinators).map(|(key, value)| (key.to_owned(), value.trim().to_owned())).collect()
    })
}
