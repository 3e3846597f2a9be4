//! Replicas are identical below their lowest high watermark. For compacted topics, only offsets present in both are
//! compared.

use super::Replicas;
use crate::history::{History, PartitionKey};

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut violations = Vec::new();
    for (partition, by_node) in replicas {
        let mut all = by_node.iter();
        let Some((first, expected)) = all.next() else { continue };
        let committed = by_node.values().map(|replica| replica.high_watermark).min().unwrap_or(0);
        for (node, replica) in all {
            let from = history.deleted_to(partition).min(committed);
            let comparable = |offset: &i64| {
                !is_compacted(partition)
                    || (expected.records.contains_key(offset) && replica.records.contains_key(offset))
            };
            let left = expected.records.range(from..committed).filter(|(offset, _)| comparable(offset));
            let right = replica.records.range(from..committed).filter(|(offset, _)| comparable(offset));
            if let Some((left, right)) = left.zip(right).find(|(left, right)| left != right) {
                violations.push(format!(
                    "replicas diverged: {partition:?}: node {first} has {left:?}, node {node} has {right:?}"
                ));
            }
        }
    }
    violations
}

fn is_compacted((topic, _): &PartitionKey) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state"].contains(&topic.as_str())
}
