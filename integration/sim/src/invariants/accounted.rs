//! Every acknowledged record is readable, or was removed by a rule that the user set, or is named in a reported
//! failure. Nothing removed comes back unasked. This holds in the cluster, in restored topics and in a promoted mirror.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use goatq_metadata::image::ConfigResource;

use super::{Invariant, NodeView};
use crate::clients::combined::configs::RETENTION;
use crate::clients::combined::table::TABLE;
use crate::clients::combined::{Account, Ledger};
use crate::clock::wall_ms_at;
use crate::machine::Machine;
use goatq_traffic::checks::transactions::read_committed;
use goatq_traffic::checks::{Replica, Replicas};
use goatq_traffic::history::{PartitionKey, Value};
use goatq_traffic::{LOAD, TXN_TOPIC};

/// More than the time between two checks, plus the difference between two hosts' clocks.
pub(crate) const SAMPLING_MS: i64 = 30;

/// Keeps the ledger's accounts, and checks that no replica starts later than they allow.
pub(crate) struct RemovedByRule {
    ledger: Rc<Ledger>,
    now: Rc<Cell<Duration>>,
    /// The times at which each partition's log end offset grew, as far as retention has not passed them.
    ends: BTreeMap<PartitionKey, VecDeque<(i64, i64)>>,
    machines: Vec<Arc<Machine>>,
    /// For each node that is starting, the shortest retention since that start began. The node may have been cut off
    /// with any of them. A retention from before its start excuses nothing.
    starting_retentions: BTreeMap<i32, i64>,
}

impl RemovedByRule {
    pub(crate) fn new(ledger: Rc<Ledger>, now: Rc<Cell<Duration>>, machines: Vec<Arc<Machine>>) -> Self {
        Self { ledger, now, ends: BTreeMap::new(), machines, starting_retentions: BTreeMap::new() }
    }

    /// Returns the shortest retention that any node knows of.
    fn shortest_retention(&mut self, nodes: &[NodeView], topic: &str) -> Option<i64> {
        // A broker publishes its image only after its replicas have got the new configs.
        let images = nodes.iter().flat_map(|view| [view.node.image(), view.node.controller().image()]);
        let resource = ConfigResource::topic(topic);
        let visible = images.filter_map(|image| image.configs.value(&resource, RETENTION)?.parse::<i64>().ok()).min();
        for machine in &self.machines {
            let earlier = self.starting_retentions.remove(&machine.id);
            if machine.state.lock().is_starting {
                self.starting_retentions.extend(earlier.into_iter().chain(visible).min().map(|ms| (machine.id, ms)));
            }
        }
        self.starting_retentions.values().copied().chain(visible).min()
    }

    /// Allows what the shortest retention removes. Timestamps are append times.
    fn apply_retention(&mut self, nodes: &[NodeView], key: &PartitionKey, now_ms: i64) {
        let retention_ms = self.shortest_retention(nodes, &key.0);
        let ends = self.ends.entry(key.clone()).or_default();
        let replicas = || nodes.iter().filter_map(|view| view.node.partitions().get(&key.0, key.1));
        let end = replicas().map(|replica| replica.log_end_offset()).max().unwrap_or(0);
        if ends.back().is_none_or(|(_, last)| end != *last) {
            ends.push_back((now_ms, end));
        }
        let Some(retention_ms) = retention_ms else { return };
        while let Some((_, end)) = ends.pop_front_if(|(time_ms, _)| *time_ms <= now_ms - retention_ms + SAMPLING_MS) {
            self.ledger.allow_removal(key, end, now_ms);
        }
    }
}

impl Invariant for RemovedByRule {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        let now_ms = wall_ms_at(self.now.get());
        for key in self.ledger.partitions() {
            if key.0 == LOAD {
                self.apply_retention(nodes, &key, now_ms);
            }
            let mut accounts = self.ledger.accounts.borrow_mut();
            let account = accounts.entry(key.clone()).or_default();
            for NodeView { id, node, .. } in nodes {
                if node.image().topics.by_name(&key.0).is_none() {
                    account.absent_ms = now_ms;
                }
                let Some(replica) = node.partitions().get(&key.0, key.1) else { continue };
                account.stable = account.stable.max(replica.last_stable_offset());
                let (start, allowed) = (replica.log_start_offset(), account.removable_at(now_ms));
                if start > allowed && key.0 != TABLE {
                    return Err(format!("{key:?} on node {id} starts at {start}; rules removed only up to {allowed}"));
                }
            }
        }
        Ok(())
    }
}

/// What a copy of a partition must and must not hold.
#[derive(Debug, Clone)]
pub(crate) struct Expected {
    /// Records below this offset were deleted.
    removed: i64,
    /// The committed records at these offsets were neither removed nor unknown.
    required: Range<i64>,
}

impl Expected {
    /// For a copy that was begun when the account was as `before`, and shows the partition as of `time_ms`.
    pub(crate) fn new(before: &Account, after: &Account, time_ms: i64) -> Self {
        Self { removed: before.removed, required: after.removable_at(time_ms)..before.stable }
    }
}

/// The committed records that each partition has ever had.
pub(crate) struct Originals<'a> {
    ledger: &'a Ledger,
    committed: BTreeMap<PartitionKey, BTreeMap<i64, Value>>,
}

impl<'a> Originals<'a> {
    /// `logs` must include the purged records.
    pub(crate) fn new(ledger: &'a Ledger, logs: &Replicas) -> Self {
        let mut committed = ledger.shared.history.borrow().content.clone();
        for (key, replicas) in logs {
            let records = replicas.values().flat_map(|replica| read_committed(replica).0);
            committed.entry(key.clone()).or_default().extend(records);
        }
        Self { ledger, committed }
    }

    /// Checks every replica of a topic, which `copies` has under `name`. Its logs must start at their start offsets.
    pub(crate) fn check(
        &self,
        (topic, name): (&str, &str),
        copies: &Replicas,
        expected: impl Fn(&PartitionKey) -> Expected,
    ) -> Result<(), String> {
        let (mut present, mut missing) = (BTreeSet::new(), BTreeMap::new());
        for key in self.ledger.partitions().into_iter().filter(|key| key.0 == topic) {
            let replicas = copies.get(&(name.to_owned(), key.1)).ok_or(format!("{key:?} has no replica"))?;
            let (expected, none) = (expected(&key), BTreeMap::new());
            let originals = self.committed.get(&key).unwrap_or(&none);
            for (node, copy) in replicas {
                let (visible, open) = read_committed(copy);
                let visible = BTreeMap::from_iter(visible);
                match open {
                    Some(offset) => Err(format!("has an open transaction at offset {offset}")),
                    None if topic == TABLE => self.check_table(copy, &expected),
                    None => check_records(originals, &visible, &expected),
                }
                .map_err(|problem| format!("{key:?} on node {node} {problem}"))?;
                let absent = originals.range(expected.required.start..).filter(|(at, _)| !visible.contains_key(at));
                missing.extend(absent.map(|(offset, value)| (*value, (key.1, *offset))));
                present.extend(visible.into_values());
            }
        }
        // Every record of a transaction has the same value.
        match missing.into_iter().find(|(value, _)| topic == TXN_TOPIC && present.contains(value)) {
            Some((value, place)) => Err(format!("transaction {value:?} lacks its record at {place:?}")),
            None => Ok(()),
        }
    }

    /// Each key must have the value of its last write before the copy's end.
    fn check_table(&self, copy: &Replica, expected: &Expected) -> Result<(), String> {
        let (writes, end) = (self.ledger.table.borrow(), copy.high_watermark);
        if end < expected.required.end {
            return Err(format!("ends at offset {end}, before {}", expected.required.end));
        }
        let mut found = BTreeMap::new();
        for (offset, record) in &copy.records {
            match writes.get(offset) {
                Some((key, value)) if *value == record.value => found.insert(*key, *value),
                write => return Err(format!("has {:?} at offset {offset} in place of {write:?}", record.value)),
            };
        }
        let last: BTreeMap<_, _> = writes.range(..end).map(|(offset, (key, value))| (*key, (offset, *value))).collect();
        for (key, (offset, value)) in last {
            let found = found.get(&key).copied().flatten();
            if found != value {
                return Err(format!("has {found:?} for key {key}, but offset {offset} set it to {value:?}"));
            }
        }
        Ok(())
    }
}

fn check_records(
    originals: &BTreeMap<i64, Value>,
    visible: &BTreeMap<i64, Value>,
    Expected { removed, required }: &Expected,
) -> Result<(), String> {
    if let Some((offset, value)) = visible.iter().find(|(offset, value)| originals.get(offset) != Some(value)) {
        return Err(format!("has {value:?} at offset {offset} in place of {:?}", originals.get(offset)));
    }
    if let Some((offset, _)) = visible.range(..removed).next() {
        return Err(format!("revives offset {offset}, although the records below {removed} were deleted"));
    }
    match originals.iter().find(|(offset, _)| required.contains(offset) && !visible.contains_key(offset)) {
        Some((offset, value)) => Err(format!("lacks {value:?} at offset {offset}; it must have {required:?}")),
        None => Ok(()),
    }
}
