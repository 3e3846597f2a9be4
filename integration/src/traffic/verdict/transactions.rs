//! Transactions are atomic, and none is left hanging.

use std::collections::BTreeMap;

use super::{Part, Replica, Replicas};
use crate::traffic::history::{Fate, History, Value};
use crate::traffic::{ATOMIC, places_of};

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut found: BTreeMap<Value, Vec<i32>> = BTreeMap::new();
    for place in places_of(ATOMIC) {
        let longest = replicas.get(&place).and_then(|of| of.values().max_by_key(|replica| replica.high_watermark));
        let Some(replica) = longest else { continue };
        let (visible, open) = read_committed(replica);
        visible.into_iter().for_each(|value| found.entry(value).or_default().push(place.1));
        wrong.extend(open.map(|offset| format!("hanging transaction in {place:?} at offset {offset}")));
    }
    for (value, (partitions, fate)) in &history.transactions {
        let found = found.remove(value).unwrap_or_default();
        let (whole, none) = (found == *partitions, found.is_empty());
        let right = match fate {
            Fate::Committed => whole,
            Fate::Aborted => none,
            Fate::Doubtful => whole || none,
        };
        if !right {
            wrong
                .push(format!("atomicity violated: {value:?} is {fate:?} in {partitions:?}, but visible in {found:?}"));
        }
    }
    wrong
}

/// Returns the committed values and the first offset of any open transaction.
fn read_committed(replica: &Replica) -> (Vec<Value>, Option<i64>) {
    let mut visible = Vec::new();
    let mut open: BTreeMap<i64, Vec<(i64, Value)>> = BTreeMap::new();
    for (offset, stored) in &replica.records {
        match (stored.part, stored.value) {
            (Some(Part::Of(producer)), Some(value)) => open.entry(producer).or_default().push((*offset, value)),
            (Some(Part::Commit(producer)), _) => {
                visible.extend(open.remove(&producer).into_iter().flatten().map(|(_, value)| value));
            }
            (Some(Part::Abort(producer)), _) => {
                open.remove(&producer);
            }
            _ => {}
        }
    }
    (visible, open.values().flatten().map(|(offset, _)| *offset).min())
}
