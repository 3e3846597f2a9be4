//! While one good copy of a record exists, no replica gives the record up, and all are repaired without an operator.
//! The clients check what they read.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::record::{Batch, Limits, split};
use goatq_storage::io::sim::SimDisk;
use goatq_storage::log::Log;

use super::{Invariant, NodeView};
use crate::machine::Machine;
use crate::simulation::poll_to_completion;
use goatq_traffic::Shared;
use goatq_traffic::history::PartitionKey;

/// The share coordinator deletes its own old records.
const SELF_PRUNING: &str = "__share_group_state";
/// Only the gaps of an old partition are this large.
const MIN_OLD_GAP: i64 = 1 << 30;

/// No replica deletes a record unasked, skips it or reports a committed one as lost.
pub(crate) struct NothingGivenUp {
    shared: Rc<Shared>,
    /// Whether another invariant checks the start offsets, because retention moves them too.
    has_retention: bool,
    /// The highest high watermark of each partition. The damaged replica may have had the only copy of later records.
    committed: BTreeMap<(Uuid, i32), i64>,
    /// Where each replica's uncommitted loss starts. Another leader may commit new records at those offsets before the
    /// replica truncates them.
    uncommitted_losses: BTreeMap<(i32, Uuid, i32), i64>,
}

impl NothingGivenUp {
    pub(crate) fn new(shared: Rc<Shared>) -> Self {
        Self { shared, has_retention: false, committed: BTreeMap::new(), uncommitted_losses: BTreeMap::new() }
    }

    pub(crate) fn with_retention(self) -> Self {
        Self { has_retention: true, ..self }
    }
}

impl Invariant for NothingGivenUp {
    fn check(&mut self, nodes: &[NodeView]) -> Result<(), String> {
        for NodeView { id, node, .. } in nodes {
            for replica in node.partitions().all() {
                let status = replica.repair_status();
                let committed = self.committed.entry((replica.topic_id(), replica.index())).or_default();
                *committed = replica.high_watermark().max(*committed);
                let key = (*id, replica.topic_id(), replica.index());
                let known = self.uncommitted_losses.remove(&key).unwrap_or(i64::MAX);
                let first_lost = status.lost.iter().map(|lost| lost.start).min();
                self.uncommitted_losses.extend(first_lost.map(|offset| (key, offset)));
                if first_lost.is_some_and(|offset| offset < known.min(*committed)) || !status.skipped.is_empty() {
                    return Err(format!("{replica:?} on node {id} gives up records that have a good copy: {status:?}"));
                }
                let start = replica.log_start_offset();
                if start == 0 || self.has_retention || replica.topic() == SELF_PRUNING {
                    continue;
                }
                let history = self.shared.history.borrow();
                let partition = (replica.topic().to_owned(), replica.index());
                let deleted = history.deleted_to(&partition);
                // As in Kafka, a log opens at its first segment, which may follow the gap in which a deletion ended.
                let mut gaps = history.gaps.get(&partition).into_iter().flatten();
                let is_in_gap = gaps.any(|gap| gap.contains(&deleted) && start <= gap.end);
                if start > deleted && !is_in_gap {
                    return Err(format!(
                        "damage became a deletion: {replica:?} on node {id} starts at {start}, but clients deleted \
                         only up to {deleted}"
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Checks that the segment files of a partition's replicas are intact and equal, and that lookups agree with them. It
/// reads the files itself, so that no cache hides damage and the nodes do not learn of any.
pub(crate) fn check_repaired(machines: &[Arc<Machine>], key: &PartitionKey) -> Result<(), String> {
    let mut copies = Vec::new();
    for machine in machines {
        let Some(replica) = machine.node().and_then(|(_, node)| node.partitions().get(&key.0, key.1)) else { continue };
        let log = replica.log();
        let batches = read_files(&machine.disk(), &log).and_then(|all| check_lookups(&log, &all).map(|()| all));
        let context = |problem| format!("{key:?} on node {}: {problem}; {:?}", machine.id, replica.repair_status());
        copies.push((machine.id, batches.map_err(context)?, log));
    }
    let start = copies.iter().map(|(_, _, log)| log.log_start_offset()).max().ok_or(format!("{key:?} is gone"))?;
    let contents: Vec<_> = copies.iter().map(|(node, batches, log)| (node, content(log, batches, start))).collect();
    for ((node, ours), (other, theirs)) in contents.iter().zip(&contents[1..]) {
        if let Some(offset) = ours.keys().chain(theirs.keys()).find(|at| ours.get(at) != theirs.get(at)) {
            return Err(format!("{key:?} differs between nodes {node} and {other} at offset {offset}"));
        }
    }
    // That leaves out tombstones and replaced values, which damage can move within a gap or into another epoch.
    let (mut offsets, mut epochs) = (BTreeMap::new(), BTreeMap::new());
    for (node, batches, _) in copies.iter().filter(|(_, _, log)| log.config().cleanup_policy.compact) {
        for header in batches.iter().map(Batch::header).filter(|it| it.record_count > 0 && it.next_offset() > start) {
            let (offset, epoch) = (header.base_offset, header.partition_leader_epoch);
            if let Some(known) = epochs.insert(offset, epoch).filter(|known| *known != epoch) {
                return Err(format!("{key:?} on node {node} has epoch {epoch} at offset {offset}, not {known}"));
            }
        }
        for header in batches.iter().map(Batch::header).filter(|it| it.base_sequence > 0 && it.record_count > 0) {
            let offset = header.base_offset;
            let known = offsets.insert((header.producer_id, header.producer_epoch, header.base_sequence), offset);
            if let Some(known) = known.filter(|known| *known != offset) {
                return Err(format!("{key:?} on node {node} has the batch of offset {known} at {offset}"));
            }
        }
    }
    Ok(())
}

fn read_files(disk: &SimDisk, log: &Log) -> Result<Vec<Batch>, String> {
    if log.is_damaged() {
        return Err(format!("offsets {:?} are damaged", log.damaged_offsets()));
    }
    let mut batches = Vec::new();
    for (offsets, _) in log.segment_spans().into_iter().filter(|(offsets, _)| offsets.end > log.log_start_offset()) {
        let name = format!("{:020}.log", offsets.start);
        let content = Bytes::from(disk.inspect(&log.dir().join(&name)).map_err(|error| format!("{name}: {error}"))?);
        let mut next = offsets.start;
        for batch in split(&content).map_while(Result::ok) {
            if batch.verify_crc().is_err() || batch.header().base_offset < next {
                break;
            }
            next = batch.header().next_offset();
            batches.push(batch);
        }
        // A gap may follow the last batch. The comparison of the replicas finds a record that is missing before it.
        if next != offsets.end && offsets.end - next < MIN_OLD_GAP {
            return Err(format!("{name} is intact up to offset {next}, but must end at {}", offsets.end));
        }
    }
    batches.retain(|batch| batch.header().next_offset() > log.log_start_offset());
    Ok(batches)
}

/// Checks the leader epochs and the lookups by time.
fn check_lookups(log: &Log, batches: &[Batch]) -> Result<(), String> {
    let epochs = log.epochs();
    let mut newest = -1;
    for header in batches.iter().map(Batch::header) {
        let offsets = header.base_offset.max(log.log_start_offset())..=header.last_offset();
        for offset in [offsets.start(), offsets.end()] {
            let epoch = header.partition_leader_epoch;
            if epochs.iter().rfind(|(_, start)| start <= offset).is_none_or(|(cached, _)| *cached != epoch) {
                return Err(format!("offset {offset} has epoch {epoch}, but the epochs are {epochs:?}"));
            }
        }
        if header.max_timestamp > newest && !header.is_control() && !log.config().cleanup_policy.compact {
            let found = poll_to_completion(log.offset_for_timestamp(header.max_timestamp));
            if !matches!(found, Some(Ok(Some(found))) if offsets.contains(&found.offset)) {
                return Err(format!("a lookup by the time of offsets {offsets:?} returns {found:?}"));
            }
        }
        newest = newest.max(header.max_timestamp);
    }
    Ok(())
}

/// Returns what all replicas must have, by offset: the batches, or in a compacted log the last value of each key.
fn content(log: &Log, batches: &[Batch], start: i64) -> BTreeMap<i64, Bytes> {
    let batches = batches.iter().filter(|batch| batch.header().next_offset() > start);
    if !log.config().cleanup_policy.compact {
        // A repair closes a narrow gap with an empty batch, which a replica whose gap is wider does not need.
        let batches = batches.filter(|batch| batch.header().record_count > 0 || batch.header().has_producer_id());
        return batches.map(|batch| (batch.header().base_offset, batch.to_bytes())).collect();
    }
    let data = batches.filter(|batch| !batch.header().is_control());
    let records = data.flat_map(|batch| batch.records(Limits::default())).flatten();
    let last: BTreeMap<_, _> = records.map(|record| (record.key, (record.offset, record.value))).collect();
    last.into_values().filter_map(|(offset, value)| Some((offset, value?))).collect()
}
