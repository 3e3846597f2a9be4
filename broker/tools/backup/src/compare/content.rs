//! Digests what a `read_committed` consumer gets from a log, and what its share groups have yet to finish.
//!
//! Leader epochs, producer ids, aborted records and the progress of compaction differ between true copies, and do not
//! count. A digest is a sum of hashes that include the offsets, so transactions may be added in any order.

use std::collections::BTreeMap;
use std::fmt;

use aws_lc_rs::digest::{Context, SHA256};
use goatq_admin::Result;
use goatq_protocol::record::control::end_txn_marker;
use goatq_protocol::record::{Batch, Limits, RecordView, memory_limit};
use goatq_rpc::queue_backlog::QueueSnapshot;

use crate::failed;

/// The most keys of one compacted partition. Each takes about 100 bytes.
const MAX_KEYS: usize = 5_000_000;
const NOOP_KEY: &[u8] = br#"{"keytype":"NOOP""#;

#[derive(Clone, Copy, Default)]
struct Sum {
    count: u64,
    hash: u128,
}

impl Sum {
    fn add(&mut self, other: Sum) {
        *self = Sum { count: self.count + other.count, hash: self.hash.wrapping_add(other.hash) };
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} record(s), digest {:016x}", self.count, self.hash as u64)
    }
}

/// The committed records, or those of one open transaction.
#[derive(Default)]
struct Records {
    /// The records that no later one can replace: all under `None`, and the unfinished ones under each group's position.
    sums: BTreeMap<Option<usize>, Sum>,
    /// In a compacted log, by the hash of the key: the last offset, and its record's hash unless that is a tombstone.
    last: BTreeMap<u128, (i64, Option<u128>)>,
}

pub(super) struct Content {
    start: i64,
    is_compacted: bool,
    is_registry: bool,
    groups: Vec<(String, QueueSnapshot)>,
    committed: Records,
    /// By producer id.
    open: BTreeMap<i64, Records>,
}

pub(super) fn hash<'a>(fields: impl IntoIterator<Item = Option<&'a [u8]>>) -> u128 {
    let mut context = Context::new(&SHA256);
    for field in fields {
        context.update(&field.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        context.update(field.unwrap_or_default());
    }
    context.finish().as_ref().first_chunk().copied().map_or(0, u128::from_be_bytes)
}

pub(super) fn hash_record(record: &RecordView) -> u128 {
    let numbers = [record.offset, record.timestamp].map(i64::to_be_bytes);
    let fields = [Some(numbers.as_flattened()), record.key.as_deref(), record.value.as_deref()];
    hash(fields.into_iter().chain(record.headers().flat_map(|(name, value)| [Some(name), value])))
}

/// Returns whether a registry's record holds neither a schema nor a setting.
pub(super) fn is_noop(record: &RecordView) -> bool {
    record.key.as_deref().is_some_and(|key| key.starts_with(NOOP_KEY))
}

impl Content {
    pub(super) fn new(start: i64, is_compacted: bool, groups: Vec<(String, QueueSnapshot)>) -> Self {
        Self { start, is_compacted, is_registry: false, groups, committed: Records::default(), open: BTreeMap::new() }
    }

    /// In a registry's log, the records that hold neither a schema nor a setting do not count.
    pub(super) fn of_registry(self, is_registry: bool) -> Self {
        Self { is_registry, ..self }
    }

    pub(super) fn add(&mut self, batch: &Batch) -> Result<()> {
        batch.verify_crc().map_err(failed)?;
        let header = batch.header();
        if header.is_control() {
            let Some(ended) = self.open.remove(&header.producer_id) else { return Ok(()) };
            if header.record_count > 0 && end_txn_marker(batch).map_err(failed)?.is_some_and(|it| it.committed) {
                self.commit(ended);
            }
            return Ok(());
        }
        if self.open.values().chain([&self.committed]).map(|it| it.last.len()).sum::<usize>() > MAX_KEYS {
            return Err(failed(format!("it has more than {MAX_KEYS} keys; leave it out with --exclude-topics")));
        }
        let records = match header.is_transactional() {
            true => self.open.entry(header.producer_id).or_default(),
            false => &mut self.committed,
        };
        for record in batch.views(Limits::default(), memory_limit(batch.size())) {
            let record = record.map_err(failed)?;
            if record.offset < self.start || (self.is_registry && is_noop(&record)) {
                continue;
            }
            let whole = hash_record(&record);
            if self.is_compacted && record.key.is_some() {
                let value = record.value.is_some().then_some(whole);
                records.last.insert(hash([record.key.as_deref()]), (record.offset, value));
                continue;
            }
            let waiting = (0..self.groups.len()).filter(|at| self.groups[*at].1.is_unfinished(record.offset));
            for reader in waiting.map(Some).chain([None]) {
                records.sums.entry(reader).or_default().add(Sum { count: 1, hash: whole });
            }
        }
        Ok(())
    }

    fn commit(&mut self, ended: Records) {
        for (reader, sum) in ended.sums {
            self.committed.sums.entry(reader).or_default().add(sum);
        }
        for (key, last) in ended.last {
            let known = self.committed.last.entry(key).or_insert(last);
            *known = last.max(*known);
        }
    }

    fn sum(&self, reader: Option<usize>) -> String {
        let mut sum = self.committed.sums.get(&reader).copied().unwrap_or_default();
        let is_wanted = |offset| reader.is_none_or(|at| self.groups[at].1.is_unfinished(offset));
        let values = self.committed.last.values().filter_map(|(offset, value)| value.filter(|_| is_wanted(*offset)));
        values.for_each(|hash| sum.add(Sum { count: 1, hash }));
        sum.to_string()
    }

    pub(super) fn records(&self) -> String {
        self.sum(None)
    }

    /// Returns each group with the digest of its unfinished records.
    pub(super) fn unfinished(&self) -> impl Iterator<Item = (&str, String)> {
        self.groups.iter().enumerate().map(|(at, (group, _))| (group.as_str(), self.sum(Some(at))))
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::control::EndTxnMarker;
    use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

    use super::*;

    /// Each word takes an offset: `key=value`, the same after `+` in a transaction, `commit`, `abort`, or `-` for a gap.
    fn digest(script: &str, is_compacted: bool) -> String {
        let mut content = Content::new(0, is_compacted, Vec::new());
        for (base_offset, word) in (0..).zip(script.split(' ')).filter(|(_, word)| *word != "-") {
            let Some((key, value)) = word.trim_start_matches('+').split_once('=') else {
                let marker = EndTxnMarker { committed: word == "commit", coordinator_epoch: 0 };
                content.add(&marker.to_batch(7, 0, 0).unwrap()).unwrap();
                continue;
            };
            let producer = BatchOptions { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..Default::default() };
            let mut batch =
                BatchBuilder::new(BatchOptions { base_offset, transactional: word.starts_with('+'), ..producer });
            let value = (!value.is_empty()).then_some(value.as_bytes());
            batch.push(NewRecord { key: Some(key.as_bytes()), value, ..NewRecord::default() }).unwrap();
            content.add(&batch.build_batch().unwrap()).unwrap();
        }
        content.records()
    }

    #[test]
    fn logs_agree_if_consumers_end_up_with_the_same_records() {
        for (one, other, agreement) in [
            ("+a=1 b=2 commit", "a=1 b=2", [true, true]),
            ("+a=1 b=2 abort +c=3", "- b=2", [true, true]),
            ("+a=1 a=2 commit", "- a=2", [false, true]),
            ("a=1 b=2 a=", "- b=2", [false, true]),
            ("a=1 b=2", "- b=2", [false, false]),
            ("a=1 b=2", "b=2 a=1", [false, false]),
            ("a=1", "a=2", [false, false]),
        ] {
            assert_eq!(
                [false, true].map(|compacts| digest(one, compacts) == digest(other, compacts)),
                agreement,
                "{one}"
            );
        }
    }
}
