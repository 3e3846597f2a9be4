//! Every acknowledged or consumed record is still at its offset at the end.

use super::Replicas;
use crate::history::History;

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut lost = Vec::new();
    for (partition, content) in &history.content {
        let longest =
            replicas.get(partition).and_then(|by_node| by_node.values().max_by_key(|replica| replica.high_watermark));
        for (offset, value) in content.range(history.deleted_to(partition)..) {
            let found = longest.and_then(|replica| replica.records.get(offset)).and_then(|stored| stored.value);
            if found == Some(*value) {
                continue;
            }
            let acked = history.acked.get(partition).is_some_and(|acked| acked.contains_key(value));
            let how = if acked { "acknowledged" } else { "seen" };
            lost.push(format!(
                "record lost: {partition:?} offset {offset}: {value:?} was {how}, but the log has {found:?}"
            ));
        }
    }
    lost
}
