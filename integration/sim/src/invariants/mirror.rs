//! Every replica of a promoted mirror has the source's records at the source's offsets, followed only by the abort
//! markers that end all open transactions. After a checked promotion it lacks none.

use std::collections::{BTreeMap, BTreeSet};

use goatq_metadata::image::ProducerIdRanges;
use goatq_traffic::checks::{Replica, Replicas, StoredRecord, TxnRole};
use goatq_traffic::history::PartitionKey;

/// Gives the source's records the producer ids that their copies must have in a cluster with these ranges.
pub fn expect_stored_ids(source: &mut Replicas, ranges: ProducerIdRanges) -> Result<(), String> {
    let records = source.values_mut().flat_map(BTreeMap::values_mut).flat_map(|replica| replica.records.values_mut());
    for TxnRole::Data(id) | TxnRole::Commit(id) | TxnRole::Abort(id) in records.flat_map(|it| &mut it.txn_role) {
        *id = ranges.stored_id(*id).ok_or_else(|| format!("the source's producer id {id} cannot be mirrored"))?;
    }
    Ok(())
}

/// Compares the copies with the source. Records below the offsets in `deleted` may be missing on either side.
pub fn check(
    source: &Replicas,
    copies: &Replicas,
    deleted: &BTreeMap<PartitionKey, i64>,
    complete: bool,
) -> Result<(), String> {
    for (key, originals) in source {
        let Some(original) = originals.values().max_by_key(|replica| replica.high_watermark) else { continue };
        let copies = copies.get(key).ok_or_else(|| format!("{key:?} was not mirrored"))?;
        for (node, copy) in copies {
            let start = deleted.get(key).copied().unwrap_or(0);
            compare(original, copy, start, complete)
                .map_err(|error| format!("the mirror of {key:?} on node {node} {error}"))?;
        }
    }
    Ok(())
}

fn compare(original: &Replica, copy: &Replica, start: i64, complete: bool) -> Result<(), String> {
    let is_abort = |record: &StoredRecord| matches!(record.txn_role, Some(TxnRole::Abort(_)));
    let copied_end = copy.records.iter().rfind(|(_, record)| !is_abort(record)).map_or(0, |(offset, _)| offset + 1);
    let end = if complete { copied_end.max(original.high_watermark) } else { copied_end };
    // Compaction removes only records that have neither a value of the workload nor a transaction.
    let content = |replica: &Replica, offset| {
        replica.records.get(&offset).map_or((None, None), |record| (record.value, record.txn_role))
    };
    let offsets = original.records.keys().chain(copy.records.keys()).copied().filter(|at| (start..end).contains(at));
    if let Some(offset) = offsets.filter(|offset| content(original, *offset) != content(copy, *offset)).min() {
        return Err(format!(
            "has {:?} at offset {offset}, but the source has {:?}",
            content(copy, offset),
            content(original, offset)
        ));
    }
    let mut open = BTreeSet::new();
    for role in copy.records.values().filter_map(|record| record.txn_role) {
        match role {
            TxnRole::Data(producer) => open.insert(producer),
            TxnRole::Commit(producer) | TxnRole::Abort(producer) => open.remove(&producer),
        };
    }
    if open.is_empty() { Ok(()) } else { Err(format!("has open transactions of producers {open:?}")) }
}
