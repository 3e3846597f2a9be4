//! Finds the items in which a correct copy differs: each cluster's own logins, and what a restore adapts.

use std::collections::{BTreeMap, BTreeSet};

use goatq_config::table::topic_synonyms;
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_rpc::inventory::StateKind;

use super::Side;

const MIN_ISR: &str = "min.insync.replicas";
const TTL: &str = "queue.ttl.ms";

type Expected = BTreeSet<(StateKind, String)>;

pub(super) fn items(here: &Side<'_>, there: &Side<'_>) -> Expected {
    let mut expected = Expected::new();
    let ours = &here.manifest.settings.configs;
    let is_own = |user: &ConfigResource| {
        let is_kept =
            there.is_backup() && here.site.first_users.contains(&user.name) && ours.iter().any(|(own, _)| own == user);
        is_kept || here.site.node_users.contains(&user.name) || there.site.node_users.contains(&user.name)
    };
    for (resource, values) in ours.iter().chain(&there.manifest.settings.configs) {
        if resource.kind == ConfigKind::ScramUser && is_own(resource) {
            expected.extend(values.keys().map(|key| (StateKind::Users, format!("{resource}: {key}"))));
        }
    }
    // One cluster's file may hold a default that the other has adopted as a cluster-wide config.
    for (key, value) in &here.manifest.topic_defaults {
        if there.manifest.topic_defaults.get(key) == Some(value)
            && let Some((name, _)) = topic_synonyms(key).first()
        {
            expected.insert((StateKind::ClusterConfigs, format!("{}: {name}", ConfigResource::all_brokers())));
        }
    }
    if there.is_backup() {
        add_topics(here, there, &mut expected);
        add_settings(here, there, &mut expected);
    }
    expected
}

/// Returns whether a restore onto this many replicas may turn the `stored` value into the `restored` one.
fn is_adapted(key: &str, restored: &str, stored: &str, replicas: usize) -> bool {
    let [Ok(restored), Ok(stored)] = [restored, stored].map(|value| value.trim().parse::<u64>()) else { return false };
    if key == MIN_ISR { restored == stored.min(replicas as u64) } else { restored > stored }
}

fn add_topics(here: &Side<'_>, backup: &Side<'_>, expected: &mut Expected) {
    let stored: BTreeMap<_, _> = backup.manifest.user_topics().map(|it| (&it.description.name, it)).collect();
    for topic in here.manifest.user_topics().map(|topic| &topic.description) {
        let Some(stored) = stored.get(&topic.name) else { continue };
        for key in [MIN_ISR, "retention.ms", "retention.bytes"] {
            let before = backup.manifest.config(&stored.description, key);
            if is_adapted(key, here.manifest.config(topic, key), before, topic.replication_factor) {
                expected.insert((StateKind::Topics, format!("topic {}: {key}", topic.name)));
            }
        }
    }
}

fn add_settings(here: &Side<'_>, backup: &Side<'_>, expected: &mut Expected) {
    let stored: BTreeMap<_, _> = backup.manifest.settings.configs.iter().map(|(it, values)| (it, values)).collect();
    for (resource, values) in &here.manifest.settings.configs {
        for (kind, key) in [(StateKind::ClusterConfigs, MIN_ISR), (StateKind::Queues, TTL)] {
            let both = values.get(key).zip(stored.get(resource).and_then(|values| values.get(key)));
            if both.is_some_and(|(restored, stored)| is_adapted(key, restored, stored, here.site.brokers)) {
                expected.insert((kind, format!("{resource}: {key}")));
            }
        }
    }
}
