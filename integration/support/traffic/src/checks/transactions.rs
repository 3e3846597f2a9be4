//! Transactions are atomic, and none is left hanging.

use std::collections::BTreeMap;

use super::{Replica, Replicas, TxnRole};
use crate::history::{History, TxnOutcome, Value};
use crate::{TXN_TOPIC, partitions_of};

/// Returns the violations at the end of a run.
pub fn check(history: &History, replicas: &Replicas) -> Vec<String> {
    let mut violations = Vec::new();
    let mut found: BTreeMap<Value, Vec<i32>> = BTreeMap::new();
    for partition in partitions_of(TXN_TOPIC) {
        let longest =
            replicas.get(&partition).and_then(|by_node| by_node.values().max_by_key(|replica| replica.high_watermark));
        let Some(replica) = longest else { continue };
        let (visible, open) = read_committed(replica);
        visible.into_iter().for_each(|(_, value)| found.entry(value).or_default().push(partition.1));
        violations.extend(open.map(|offset| format!("hanging transaction in {partition:?} at offset {offset}")));
    }
    for (value, (partitions, outcome)) in &history.transactions {
        if *outcome == TxnOutcome::Aborted && history.delivered.contains(value) {
            violations.push(format!("an aborted record was delivered: {value:?} in {partitions:?}"));
        }
        let found = found.remove(value).unwrap_or_default();
        let (whole, none) = (found == *partitions, found.is_empty());
        let consistent = match outcome {
            TxnOutcome::Committed => whole,
            TxnOutcome::Aborted => none,
            TxnOutcome::InDoubt => whole || none,
        };
        if !consistent {
            violations.push(format!(
                "atomicity violated: {value:?} is {outcome:?} in {partitions:?}, but visible in {found:?}"
            ));
        }
    }
    violations
}

/// Returns the committed values with their offsets, and the first offset of any open transaction.
pub fn read_committed(replica: &Replica) -> (Vec<(i64, Value)>, Option<i64>) {
    let mut visible = Vec::new();
    let mut open: BTreeMap<i64, Vec<(i64, Value)>> = BTreeMap::new();
    for (offset, stored) in &replica.records {
        match (stored.txn_role, stored.value) {
            (Some(TxnRole::Data(producer)), Some(value)) => open.entry(producer).or_default().push((*offset, value)),
            (Some(TxnRole::Commit(producer)), _) => {
                visible.extend(open.remove(&producer).into_iter().flatten());
            }
            (Some(TxnRole::Abort(producer)), _) => {
                open.remove(&producer);
            }
            (None, Some(value)) => visible.push((*offset, value)),
            _ => {}
        }
    }
    (visible, open.values().flatten().map(|(offset, _)| *offset).min())
}
