//! Acknowledged topic creations and deletions are in effect on every node, with the right topic ids.

use super::NodeView;
use goatq_traffic::history::History;

/// Returns the violations at the end of a run.
pub fn check(history: &History, nodes: &[NodeView]) -> Vec<String> {
    let mut violations = Vec::new();
    for view in nodes {
        let image = view.node.image();
        let missing = history.topics.iter().filter(|(name, id)| image.topics.id_of(name) != Some(**id));
        violations.extend(missing.map(|(name, _)| format!("created topic {name} is missing on node {}", view.id)));
        let undeleted = history.deleted_topics.iter().filter(|name| image.topics.id_of(name).is_some());
        violations.extend(undeleted.map(|name| format!("deleted topic {name} still exists on node {}", view.id)));
        let held = view.node.partitions().all();
        let held = held.iter().filter(|partition| history.deleted_topics.contains(partition.topic()));
        violations
            .extend(held.map(|partition| format!("node {} still holds {partition:?} of a deleted topic", view.id)));
        let partitions = |name: &str| image.topics.by_name(name).map_or(0, |topic| topic.partitions.len());
        let small = history.partition_counts.iter().filter(|(name, count)| partitions(name) < **count);
        violations.extend(
            small.map(|(name, count)| format!("topic {name} has fewer than {count} partitions on node {}", view.id)),
        );
    }
    violations
}
