//! The log has only values that were sent, each at most once, in producer order and without gaps.

use std::collections::BTreeMap;

use super::{Replicas, Stored};
use crate::traffic::history::History;

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut wrong = Vec::new();
    for (place, sent) in &history.sent {
        let Some(of) = replicas.get(place) else { continue };
        for (node, replica) in of {
            let mut next: BTreeMap<u32, u32> = BTreeMap::new();
            for (offset, stored) in &replica.records {
                let Some(value) = stored.value.filter(|value| sent.contains(value)) else {
                    wrong.push(format!("record was never sent: {place:?} offset {offset} on node {node}: {stored:?}"));
                    continue;
                };
                let may_begin_later = history.deleted.contains_key(place);
                let first = if may_begin_later { value.number } else { 0 };
                let expected = next.entry(value.producer).or_insert(first);
                if value.number != *expected {
                    wrong.push(format!(
                        "duplicate or out-of-order record: {place:?} offset {offset} on node {node}: {value:?}, \
                         expected {expected}"
                    ));
                }
                *expected = value.number + 1;
            }
        }
    }
    for (place, sent) in &history.careless {
        for (node, replica) in replicas.get(place).into_iter().flatten() {
            let strange = |stored: &Stored| stored.value.is_none_or(|value| !sent.contains(&value));
            let strange = replica.records.iter().filter(|(_, stored)| strange(stored));
            wrong.extend(strange.map(|(offset, stored)| {
                format!("record was never sent: {place:?} offset {offset} on node {node}: {stored:?}")
            }));
        }
    }
    wrong
}
