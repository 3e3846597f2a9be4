//! Refuses to turn tiered storage off while the replicas start at different offsets.
//!
//! The object store hides that difference. Without it, the shortest replica would make the others delete their oldest
//! records as soon as it leads.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation};
use goatq_metadata::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;

use super::replica_offsets;
use super::submit::WireError;
use crate::RequestContext;

const ENABLE: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
/// The most commands that fit into an error message.
const MAX_TRIMS: usize = 100;

pub(crate) async fn check(
    cx: &RequestContext,
    target: &ConfigResource,
    changes: &[ConfigChange],
    replaces: bool,
) -> Result<(), WireError> {
    let image = cx.node.image();
    let will_be_set = |key: &str| {
        let value = match changes.iter().find(|change| change.key == key) {
            Some(change) => change.value.as_deref().filter(|_| change.operation == ConfigOperation::Set),
            None => image.configs.value(target, key).filter(|_| !replaces),
        };
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    };
    let turns_off = target.kind == ConfigKind::Topic && !will_be_set(ENABLE) && will_be_set(DELETE_ON_DISABLE);
    let Some(topic) = image.topics.by_name(&target.name).filter(|_| turns_off) else { return Ok(()) };
    if differ_by_retention(cx, cx.node.config.with_kept_letters(&image, &target.name).as_deref()) {
        return Ok(());
    }
    let mut uploaded = Vec::new();
    let mut replicas = Vec::new();
    for (index, assigned) in (0..).zip(&topic.partitions) {
        let manifest = image.topics.remote_logs().get(topic.id, index).filter(|it| !it.entries.is_empty());
        if let Some(manifest) = manifest.filter(|_| assigned.replicas.len() > 1) {
            uploaded.push((index, assigned, manifest.start_offset));
            replicas.extend(assigned.replicas.iter().map(|broker| (topic.id, index, *broker)));
        }
    }
    let offsets = Box::pin(replica_offsets::of(cx, replicas)).await;
    let refuse = |reason| Err((ErrorCode::InvalidConfig, format!("Cannot turn off {ENABLE}: {reason}").into()));
    let name = &topic.name;
    let mut trims = Vec::new();
    for (index, assigned, log_start) in uploaded {
        let mut starts = BTreeSet::new();
        for broker in &assigned.replicas {
            let Some(log) = offsets.get(&(topic.id, index, *broker)) else {
                return refuse(format!(
                    "broker {broker} does not say which records of {name}-{index} it has. Start it, or move the replica."
                ));
            };
            starts.insert(log.start.max(log_start));
        }
        let common = starts.last().filter(|_| starts.len() > 1);
        trims.extend(common.map(|offset| format!("`goatq topic trim {name} --partitions {index} --before {offset}`")));
    }
    if trims.is_empty() {
        return Ok(());
    }
    refuse(format!(
        "the replicas of {} partition(s) start at different offsets, so a leader change would delete records. To keep \
         them, set remote.log.copy.disable=true instead. To give them up, first run {}",
        trims.len(),
        trims[..trims.len().min(MAX_TRIMS)].join(", ")
    ))
}

/// Returns whether a replica lacks only what local retention has expired. Each applies that at its own moment.
fn differ_by_retention(cx: &RequestContext, overrides: Option<&BTreeMap<String, String>>) -> bool {
    let config = &cx.node.config;
    let local = config.topic_tiering(overrides);
    let total = &config.topic(overrides).log;
    let is_shorter =
        local.local_retention_ms != total.retention_ms || local.local_retention_bytes != total.retention_bytes;
    is_shorter && !config.tiering().skips_uploaded
}
