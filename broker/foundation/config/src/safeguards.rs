//! Refuses dynamic configs that are valid, but that the cluster would not survive.

use std::collections::BTreeMap;

use goatq_metadata::balance::{DRAIN, MAINTENANCE};
use goatq_metadata::image::{ConfigKind, ConfigResource, MetadataImage};

/// The internal topics that hold the coordinators' state.
const COMPACTED_TOPICS: [&str; 3] = ["__consumer_offsets", "__transaction_state", "__share_group_state"];
const CLEANUP_POLICY: &str = "cleanup.policy";

/// Checks the values that differ from the image, so that an earlier mistake blocks no other change. `values` is the
/// resource's whole config after the change, and `inter_broker` the name of the inter-broker listener.
pub(super) fn validate(
    image: &MetadataImage,
    inter_broker: &str,
    resource: &ConfigResource,
    values: &BTreeMap<String, String>,
) -> Result<(), String> {
    let differs = |key: &str| values.get(key).map(String::as_str) != image.configs.value(resource, key);
    match resource.kind {
        ConfigKind::Topic if COMPACTED_TOPICS.contains(&&*resource.name) => {
            let is_new = image.topics.by_name(&resource.name).is_none();
            let is_compacted = values.get(CLEANUP_POLICY).is_some_and(|policy| policy.trim() == "compact");
            if is_compacted || !(is_new || differs(CLEANUP_POLICY)) {
                return Ok(());
            }
            Err(format!(
                "{} needs {CLEANUP_POLICY}=compact: retention would delete the coordinators' state, such as group offsets",
                resource.name
            ))
        }
        ConfigKind::Broker => {
            if let Some(ids) = values.get(MAINTENANCE).filter(|ids| differs(MAINTENANCE) && !ids.trim().is_empty()) {
                check_maintenance(resource, ids)?;
            }
            let brokers: Vec<i32> = image.brokers.iter().map(|broker| broker.id).collect();
            let prefix = format!("listener.name.{}.", inter_broker.to_lowercase());
            let mut changed = values.iter().filter(|(key, _)| differs(key));
            changed.try_for_each(|(key, value)| check_broker(key.strip_prefix(&prefix).unwrap_or(key), value, &brokers))
        }
        _ => Ok(()),
    }
}

fn check_broker(key: &str, value: &str, brokers: &[i32]) -> Result<(), String> {
    // The other brokers need a connection each, and so does the command that undoes the change.
    let needed = match key {
        "max.connections" => brokers.len().max(1),
        "max.connection.creation.rate" => 1,
        DRAIN => return check_drain(value, brokers),
        _ => return Ok(()),
    };
    match value.trim().parse::<usize>() {
        Ok(limit) if limit < needed => Err(format!(
            "{key}={limit} would lock out the other brokers and the command that undoes it; set at least {needed}"
        )),
        _ => Ok(()),
    }
}

fn check_maintenance(resource: &ConfigResource, ids: &str) -> Result<(), String> {
    if !resource.name.is_empty() {
        Err(format!("{MAINTENANCE} applies to the whole cluster; set it with `goatq cluster maintenance`"))
    } else if !ids.split(',').all(|id| id.trim().parse::<i32>().is_ok()) {
        Err(format!("{MAINTENANCE} takes broker ids, separated by commas"))
    } else {
        Ok(())
    }
}

fn check_drain(value: &str, brokers: &[i32]) -> Result<(), String> {
    let is_drained = |id: &i32| value.split(',').any(|item| item.trim().parse() == Ok(*id));
    if !brokers.is_empty() && brokers.iter().all(is_drained) {
        return Err(format!(
            "{DRAIN}={value} drains every broker, so no replica could move and no topic be created; add a broker first"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broker_configs_leave_a_way_in_and_a_place_for_replicas() {
        for (key, value, is_allowed) in [
            ("max.connections", "2", false),
            ("max.connections", "3", true),
            ("max.connection.creation.rate", "0", false),
            ("max.connection.creation.rate", "1", true),
            (DRAIN, "3, 2,1,9", false),
            (DRAIN, "1,2,9", true),
        ] {
            assert_eq!(check_broker(key, value, &[1, 2, 3]).is_ok(), is_allowed, "{key}={value}");
        }
    }

    #[test]
    fn only_a_listener_for_clients_may_be_closed() {
        for (listener, is_allowed) in [("internal", false), ("external", true)] {
            let values = [(format!("listener.name.{listener}.max.connections"), "0".to_owned())].into();
            let checked = validate(&MetadataImage::default(), "INTERNAL", &ConfigResource::all_brokers(), &values);
            assert_eq!(checked.is_ok(), is_allowed, "{listener}");
        }
    }
}
