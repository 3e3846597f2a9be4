//! The log has only values that were sent, each at most once, in producer order and without gaps.

use std::collections::BTreeMap;

use super::{Replicas, StoredRecord};
use crate::history::History;

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut violations = Vec::new();
    for (partition, sent) in &history.sent {
        let Some(by_node) = replicas.get(partition) else { continue };
        for (node, replica) in by_node {
            let mut next: BTreeMap<u32, u32> = BTreeMap::new();
            for (offset, stored) in &replica.records {
                let Some(value) = stored.value.filter(|value| sent.contains(value)) else {
                    violations.push(format!(
                        "record was never sent: {partition:?} offset {offset} on node {node}: {stored:?}"
                    ));
                    continue;
                };
                let prefix_deleted = history.deleted.contains_key(partition);
                let first = if prefix_deleted { value.number } else { 0 };
                let expected = next.entry(value.producer).or_insert(first);
                if value.number != *expected {
                    violations.push(format!(
                        "duplicate or out-of-order record: {partition:?} offset {offset} on node {node}: {value:?}, \
                         expected {expected}"
                    ));
                }
                *expected = value.number + 1;
            }
        }
    }
    for (partition, sent) in &history.best_effort {
        for (node, replica) in replicas.get(partition).into_iter().flatten() {
            let unsent = |stored: &StoredRecord| stored.value.is_none_or(|value| !sent.contains(&value));
            let unsent = replica.records.iter().filter(|(_, stored)| unsent(stored));
            violations.extend(unsent.map(|(offset, stored)| {
                format!("record was never sent: {partition:?} offset {offset} on node {node}: {stored:?}")
            }));
        }
    }
    violations
}
