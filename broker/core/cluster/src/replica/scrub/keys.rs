//! Compares the keys of two compacted replicas, whose batch headers cannot tell a lost record from a replaced one.
//!
//! A cleaner removes a committed value only for a later record with its key. A replica that still has the value also has
//! such a record, because tombstones go last. If it has none, the other replica has lost the value, or this one has
//! missed a tombstone. Only an operator can tell which.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use goatq_partition::Partition;
use goatq_protocol::record::control::end_txn_marker;
use goatq_protocol::record::{BatchError, Limits, memory_limit, split};
use goatq_rpc::read_replica::{ReadReplicaRequest, VERSION};

use super::Scrubber;
use super::read::ScrubError;

/// Bytes per local read.
const PAGE_BYTES: usize = 1 << 20;
/// The most records in a page, and the most values per replica that wait for a later record.
const MAX_RECORDS: usize = 1 << 18;

/// What matters of a record. Keys are hashed, and a collision can only hide a difference.
#[derive(Clone, Copy, Debug)]
enum Record {
    Value { key: u64, transactional_producer: Option<i64> },
    Tombstone { key: u64 },
    Marker { producer: i64, is_commit: bool },
}

/// A replica's records from some offset on.
#[derive(Debug)]
struct Page {
    log_start: i64,
    /// Where the next page starts, or `i64::MAX` at the log end.
    end: i64,
    records: Vec<(i64, Record)>,
}

impl Page {
    fn has(&self, offset: i64) -> bool {
        self.records.binary_search_by_key(&offset, |(at, _)| *at).is_ok()
    }

    fn lacks(&self, offset: i64) -> bool {
        self.log_start <= offset && !self.has(offset)
    }

    /// Adds the records from offset `from` on. Blocks.
    fn decode(&mut self, batches: &Bytes, from: i64, max_record_bytes: usize) -> Result<(), BatchError> {
        for batch in split(batches) {
            let batch = batch?;
            let header = batch.header();
            self.end = header.next_offset();
            if header.is_control() {
                let is_commit = matches!(end_txn_marker(&batch), Ok(Some(marker)) if marker.committed);
                self.records.push((header.base_offset, Record::Marker { producer: header.producer_id, is_commit }));
                continue;
            }
            let transactional_producer = header.is_transactional().then_some(header.producer_id);
            for record in batch.views(Limits::default(), max_record_bytes) {
                let record = record?;
                if self.records.len() >= MAX_RECORDS {
                    self.end = record.offset;
                    return Ok(());
                }
                if record.offset >= from
                    && let Some(key) = &record.key
                {
                    let mut hasher = DefaultHasher::new();
                    hasher.write(key);
                    let key = hasher.finish();
                    let found = match record.value {
                        Some(_) => Record::Value { key, transactional_producer },
                        None => Record::Tombstone { key },
                    };
                    self.records.push((record.offset, found));
                }
            }
        }
        Ok(())
    }
}

/// The values of one replica that the other lacks, and that no later record has replaced so far.
#[derive(Default)]
struct Unmatched {
    offsets_by_key: BTreeMap<u64, i64>,
    /// The keys of those in open transactions, by producer and offset.
    undecided: BTreeMap<(i64, i64), u64>,
    /// The values for which there was no room.
    skipped: u64,
}

impl Unmatched {
    /// Takes the records that both pages cover. Only those below `committed` must be on both replicas.
    fn add(&mut self, own: &Page, other: &Page, committed: i64) {
        for &(offset, record) in own.records.iter().take_while(|(offset, _)| *offset < other.end) {
            match record {
                Record::Value { key, transactional_producer } if offset < committed && other.lacks(offset) => {
                    self.offsets_by_key.remove(&key);
                    if self.offsets_by_key.len().max(self.undecided.len()) >= MAX_RECORDS {
                        self.skipped += 1;
                        continue;
                    }
                    self.offsets_by_key.insert(key, offset);
                    self.undecided.extend(transactional_producer.map(|producer| ((producer, offset), key)));
                }
                Record::Value { key, .. } | Record::Tombstone { key } => drop(self.offsets_by_key.remove(&key)),
                Record::Marker { producer, is_commit } => self.end_transaction(producer, is_commit),
            }
        }
    }

    fn end_transaction(&mut self, producer: i64, is_commit: bool) {
        while let Some((&(_, offset), &key)) = self.undecided.range((producer, 0)..(producer, i64::MAX)).next() {
            self.undecided.remove(&(producer, offset));
            if !is_commit && self.offsets_by_key.get(&key) == Some(&offset) {
                self.offsets_by_key.remove(&key);
            }
        }
    }

    /// Returns the newest offset, which retention reaches last.
    fn finish(mut self) -> Option<i64> {
        while let Some(&(producer, _)) = self.undecided.keys().next() {
            self.end_transaction(producer, false);
        }
        self.offsets_by_key.into_values().max()
    }
}

impl Scrubber {
    /// Returns the offset of a key's latest value that only the local replica has, or only the peer.
    pub(super) async fn unmatched_value(
        &self,
        partition: &Arc<Partition>,
        peer: i32,
    ) -> Result<Option<i64>, ScrubError> {
        let committed = partition.high_watermark();
        let mut only_here = Unmatched::default();
        let mut only_there = Unmatched::default();
        let mut offset = 0;
        let mut end = committed;
        while offset < end {
            let here = self.local_page(partition, offset).await?;
            let there = self.peer_page(partition, peer, offset).await?;
            only_here.add(&here, &there, committed);
            only_there.add(&there, &here, committed);
            offset = here.end.min(there.end);
            // The cleaners go on, so the record that replaces a value may be anywhere up to the current log end.
            let is_settled = only_here.offsets_by_key.is_empty() && only_there.offsets_by_key.is_empty();
            end = if is_settled { committed } else { i64::MAX };
        }
        let skipped = only_here.skipped + only_there.skipped;
        if skipped > 0 {
            tracing::warn!(
                ?partition,
                peer,
                skipped,
                "compared only a sample of the keys; verify again when both replicas are compacted"
            );
        }
        for offset in [only_here.finish(), only_there.finish()].into_iter().flatten() {
            // The value and its tombstone may both have gone meanwhile.
            if self.is_unmatched(partition, peer, offset).await? {
                return Ok(Some(offset));
            }
        }
        Ok(None)
    }

    /// Returns whether only one of the local replica and the peer has a record at this offset.
    pub(super) async fn is_unmatched(
        &self,
        partition: &Arc<Partition>,
        peer: i32,
        offset: i64,
    ) -> Result<bool, ScrubError> {
        let here = self.local_page(partition, offset).await?;
        let there = self.peer_page(partition, peer, offset).await?;
        Ok((here.has(offset) && there.lacks(offset)) || (there.has(offset) && here.lacks(offset)))
    }

    async fn local_page(&self, partition: &Arc<Partition>, offset: i64) -> Result<Page, ScrubError> {
        let log = partition.log();
        let stored = log.log_start_offset()..log.log_end_offset();
        let mut batches = Bytes::new();
        if stored.contains(&offset) {
            let read = move || log.read(offset, PAGE_BYTES, i64::MAX, true)?.batches_now();
            batches = self.directory_of(partition)?.run(read).await?.map_err(std::io::Error::other)?.to_bytes();
        }
        self.page(partition, stored, offset, batches).await
    }

    async fn peer_page(&self, partition: &Partition, peer: i32, offset: i64) -> Result<Page, ScrubError> {
        let request = ReadReplicaRequest { topic_id: partition.topic_id(), partition: partition.index(), offset };
        match self.parts.peers.send(peer, &request, VERSION).await {
            Ok(read) if read.error_code == 0 => {
                self.page(partition, read.log_start_offset..read.log_end_offset, offset, read.batches).await
            }
            _ => Err(ScrubError::Offline),
        }
    }

    /// Decodes what a log with the offsets `stored` has returned for `offset`.
    async fn page(
        &self,
        partition: &Partition,
        stored: Range<i64>,
        offset: i64,
        batches: Bytes,
    ) -> Result<Page, ScrubError> {
        let max_record_bytes = memory_limit(partition.config().max_message_bytes);
        let mut page = Page { log_start: stored.start, end: offset.max(stored.start), records: Vec::new() };
        let decode = move || page.decode(&batches, offset, max_record_bytes).map(|()| page);
        let mut page = self.parts.offload.run(decode).await.map_err(std::io::Error::other)?;
        if page.end >= stored.end {
            page.end = i64::MAX;
        }
        if page.end > offset { Ok(page) } else { Err(ScrubError::Changed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_record_or_an_abort_explains_a_missing_value() {
        let value = |key| Record::Value { key, transactional_producer: None };
        let pending = Record::Value { key: 1, transactional_producer: Some(7) };
        let marker = |producer, is_commit| Record::Marker { producer, is_commit };
        for (first, second, is_lost) in [
            (value(1), value(2), true),
            (value(1), value(1), false),
            (value(1), Record::Tombstone { key: 1 }, false),
            (value(1), marker(7, false), true),
            (Record::Tombstone { key: 1 }, value(2), false),
            (pending, marker(7, true), true),
            (pending, marker(7, false), false),
            (pending, marker(8, true), false),
        ] {
            let own = Page { log_start: 0, end: i64::MAX, records: vec![(0, first), (1, second)] };
            let find = |log_start, committed| {
                let mut unmatched = Unmatched::default();
                unmatched.add(&own, &Page { log_start, end: i64::MAX, records: vec![(1, second)] }, committed);
                unmatched.finish()
            };
            assert_eq!(find(0, 2), is_lost.then_some(0), "{own:?}");
            assert_eq!(find(1, 2), None, "deleted");
            assert_eq!(find(0, 0), None, "not committed");
        }
    }
}
