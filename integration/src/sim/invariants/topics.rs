//! Acknowledged topic creations and deletions are in effect on every node, with the right topic ids.

use super::Sight;
use crate::traffic::history::History;

/// Returns the violations at the end of a run.
pub fn check(history: &History, nodes: &[Sight]) -> Vec<String> {
    let mut gone = Vec::new();
    for sight in nodes {
        let image = sight.node.image();
        let missing = history.topics.iter().filter(|(name, id)| image.topics.id_of(name) != Some(**id));
        gone.extend(missing.map(|(name, _)| format!("created topic {name} is missing on node {}", sight.id)));
        let back = history.gone.iter().filter(|name| image.topics.id_of(name).is_some());
        gone.extend(back.map(|name| format!("deleted topic {name} still exists on node {}", sight.id)));
        let held = sight.node.partitions().all();
        let held = held.iter().filter(|partition| history.gone.contains(partition.topic()));
        gone.extend(held.map(|partition| format!("node {} still holds {partition:?} of a deleted topic", sight.id)));
        let partitions = |name: &str| image.topics.by_name(name).map_or(0, |topic| topic.partitions.len());
        let small = history.grown.iter().filter(|(name, count)| partitions(name) < **count);
        gone.extend(
            small.map(|(name, count)| format!("topic {name} has fewer than {count} partitions on node {}", sight.id)),
        );
    }
    gone
}
