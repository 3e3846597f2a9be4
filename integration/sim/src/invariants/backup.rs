//! A restored topic has its source's records at the same offsets: all that were committed before its backup began, no
//! transaction in part, and none that began after the backup.

use std::collections::{BTreeMap, BTreeSet};

use goatq_traffic::checks::transactions::read_committed;
use goatq_traffic::checks::{Replica, Replicas};
use goatq_traffic::history::{History, PartitionKey, TxnOutcome, Value};
use goatq_traffic::{TXN_TOPIC, load_partitions, partitions_of};

/// What the clients knew at one moment.
#[derive(Debug, Clone)]
pub(crate) struct Progress {
    acked_ends: BTreeMap<PartitionKey, i64>,
    ended_transactions: BTreeSet<Value>,
}

impl Progress {
    pub(crate) fn of(history: &History) -> Self {
        let acked_ends = load_partitions().into_iter().map(|key| (key.clone(), history.acked_end(&key))).collect();
        Self { acked_ends, ended_transactions: history.transactions.keys().copied().collect() }
    }

    /// A producer begins a transaction when its previous one has ended.
    fn may_have_begun(&self, transaction: Value) -> bool {
        let previous = transaction.number.checked_sub(1).map(|number| Value { number, ..transaction });
        previous.is_none_or(|previous| self.ended_transactions.contains(&previous))
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Backup {
    pub(crate) time_ms: i64,
    pub(crate) before: Progress,
    pub(crate) after: Progress,
}

#[derive(Debug)]
pub(crate) struct Restore {
    pub(crate) source: &'static str,
    pub(crate) name: String,
    /// The backup that was restored, or whose time a later backup was restored to.
    pub(crate) as_of: Backup,
}

impl Restore {
    pub(crate) fn check(&self, history: &History, sources: &Replicas, restored: &Replicas) -> Result<(), String> {
        let mut visible: BTreeMap<Value, Vec<i32>> = BTreeMap::new();
        for key in partitions_of(self.source) {
            let about = |problem| format!("{}, restored from {key:?}: {problem}", self.name);
            let source = sources.get(&key).and_then(|replicas| replicas.values().next());
            let copies: Vec<_> =
                restored.get(&(self.name.clone(), key.1)).into_iter().flat_map(BTreeMap::values).collect();
            let (source, first) = source.zip(copies.first()).ok_or_else(|| about("no replica".to_owned()))?;
            copies.iter().try_for_each(|copy| self.check_records(history, &key, source, copy)).map_err(about)?;
            let (committed, open) = read_committed(first);
            if let Some(offset) = open {
                return Err(about(format!("open transaction at offset {offset}")));
            }
            committed.into_iter().for_each(|(_, value)| visible.entry(value).or_default().push(key.1));
        }
        if self.source == TXN_TOPIC { self.check_transactions(history, visible) } else { Ok(()) }
    }

    fn check_records(
        &self,
        history: &History,
        key: &PartitionKey,
        source: &Replica,
        copy: &Replica,
    ) -> Result<(), String> {
        let start = history.deleted_to(key);
        let acked = start..self.as_of.before.acked_ends.get(key).copied().unwrap_or(0);
        let acked = source.records.keys().copied().filter(|offset| acked.contains(offset));
        for offset in acked.chain(copy.records.range(start..).map(|(offset, _)| *offset)) {
            let [expected, found] = [source, copy].map(|log| log.records.get(&offset).map(|record| record.value));
            if found != expected {
                return Err(format!("offset {offset} has {found:?} in place of {expected:?}"));
            }
        }
        Ok(())
    }

    fn check_transactions(&self, history: &History, mut visible: BTreeMap<Value, Vec<i32>>) -> Result<(), String> {
        let Backup { before, after, .. } = &self.as_of;
        for (value, (partitions, outcome)) in &history.transactions {
            let found = visible.remove(value).unwrap_or_default();
            let is_required = *outcome == TxnOutcome::Committed && before.ended_transactions.contains(value);
            let is_allowed = *outcome != TxnOutcome::Aborted && after.may_have_begun(*value);
            let is_consistent = if found.is_empty() { !is_required } else { is_allowed && found == *partitions };
            if !is_consistent {
                return Err(format!(
                    "{}: {value:?} is {outcome:?} in {partitions:?}, but restored in {found:?}",
                    self.name
                ));
            }
        }
        Ok(())
    }
}
