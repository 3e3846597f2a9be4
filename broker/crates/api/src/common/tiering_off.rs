//! Refuses to turn tiered storage off while the replicas start at different offsets.
//!
//! The object store hides that difference. Without it, the shortest replica would make the others delete their oldest
//! records as soon as it leads.

use goatq_controller::decide::configs::{ConfigChange, ConfigOperation};
use goatq_controller::image::{ConfigKind, ConfigResource};
use goatq_protocol::ErrorCode;

use super::replica_offsets;
use super::submit::WireError;
use crate::RequestContext;

const ENABLE: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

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
    for (index, assigned, log_start) in uploaded {
        let start_of = |broker: &i32| offsets.get(&(topic.id, index, *broker)).map(|it| it.start.max(log_start));
        let starts: Vec<_> = assigned.replicas.iter().map(|broker| (start_of(broker), *broker)).collect();
        if let Some(reason) = objection(&topic.name, index, &starts) {
            return Err((ErrorCode::InvalidConfig, format!("Cannot turn off {ENABLE}: {reason}").into()));
        }
    }
    Ok(())
}

/// `starts` has each replica's first local offset, if it is known, and its broker.
fn objection(topic: &str, index: i32, starts: &[(Option<i64>, i32)]) -> Option<String> {
    match (*starts.iter().min()?, *starts.iter().max()?) {
        ((None, broker), _) => Some(format!(
            "broker {broker} does not say which records of {topic}-{index} it has. Start it, or move the replica."
        )),
        ((Some(first), longest), (Some(common), shortest)) if first < common => Some(format!(
            "broker {longest} has {topic}-{index} from offset {first}, but broker {shortest} only from {common}, so a \
             leader change would delete records. To keep them, set remote.log.copy.disable=true instead. To give them \
             up, run `goatq topic trim {topic} --partitions {index} --before {common}` first."
        )),
        _ => None,
    }
}
