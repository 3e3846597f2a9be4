//! Reads a queue's records from the log: their attributes for the scheduler, and their content for members.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use goatq_config::queue::registry;
use goatq_partition::PartitionReadError;
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::validate::memory::codec_bytes;
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, Compression, RecordViews};
use goatq_runtime::resources::Resource;

use super::Queue;
use crate::memory;
use crate::read::{LogReader, STORE_WAIT};
use crate::scheduler::entry::Entry;
use crate::scheduler::{Grant, QueueRules};

/// Maximum bytes per read, unless the first batch is larger.
const MAX_READ_BYTES: usize = 256 << 10;
/// Maximum records per scan.
pub(super) const MAX_SCAN_RECORDS: usize = 8_192;
/// One read covers granted records that are at most this many offsets apart.
const MAX_READ_GAP: i64 = 64;

type Result<T> = std::result::Result<T, PartitionReadError>;

fn undecodable(error: impl Display) -> PartitionReadError {
    PartitionReadError::Storage(format!("failed to decode a stored batch: {error}"))
}

/// How much one scan reads, and how long it waits.
#[derive(Clone, Copy)]
pub(super) struct ScanLimits {
    pub(super) records: usize,
    pub(super) bytes: usize,
    pub(super) store_wait: Duration,
}

impl ScanLimits {
    pub(super) const FULL: Self = Self { records: MAX_SCAN_RECORDS, bytes: MAX_READ_BYTES, store_wait: STORE_WAIT };
}

/// The records that have been read for some grants.
#[derive(Default)]
pub(super) struct GrantedRecords {
    /// Holds only granted records.
    pub(super) batches: Vec<Bytes>,
    /// The offsets that the log still has.
    pub(super) found: Vec<i64>,
    /// The number of leading grants that the reads have covered.
    pub(super) covered: usize,
}

impl Queue {
    pub(super) fn reader(&self, isolation: Isolation, store_wait: Duration) -> LogReader<'_> {
        LogReader { partition: &self.partition, leader_epoch: self.leader_epoch, isolation, store_wait }
    }

    /// Reads on from `from`, which the group may see. Returns the offset reached, and the deliverable records below it.
    pub(super) async fn scan(
        &self,
        from: i64,
        limits: ScanLimits,
        rules: Arc<QueueRules>,
    ) -> Result<(i64, Vec<Entry>)> {
        let read = self.reader(rules.isolation(), limits.store_wait).read(from, limits.bytes).await?;
        let end = read.next_offset();
        let deliverable = read.spans().filter(|span| read.is_deliverable(span));
        let batches = deliverable.map(|span| read.batch(&span).map_err(undecodable)).collect::<Result<Vec<_>>>()?;
        let group = self.key.group.clone();
        let bytes = batches.iter().filter_map(offloaded_bytes).max();
        let partition = self.partition.clone();
        let image = self.shares.images.borrow().clone();
        let decode = move || {
            // A worker may have forwarded the header from another queue.
            let is_forwarded = |only: &str| registry::is_elsewhere(&image, only, partition.topic());
            let skips = |only: &[u8]| only != group.as_bytes() && !str::from_utf8(only).is_ok_and(is_forwarded);
            let mut entries: Vec<Entry> = Vec::new();
            for record in batches.iter().flat_map(|batch| partition.decode(batch)) {
                let record = match (record, entries.last()) {
                    (Ok(record), _) => record,
                    // The next scan begins at the failure.
                    (Err(_), Some(last)) => return Ok((last.offset + 1, entries)),
                    (Err(error), None) => return Err(undecodable(error)),
                };
                if entries.len() >= limits.records.min(rules.lookahead) {
                    return Ok((record.offset, entries));
                }
                if record.offset >= from {
                    entries.push(Entry::of(&record, skips, &rules));
                }
            }
            Ok((end, entries))
        };
        self.decode(bytes, decode).await
    }

    /// Reads the granted records in order. After a failure, `records` has those before the one that failed.
    pub(super) async fn read_granted(&self, grants: &[Grant], records: &mut GrantedRecords) -> Result<()> {
        let GrantedRecords { batches, found, covered } = records;
        while let Some(first) = grants.get(*covered) {
            let steps = grants[*covered..].windows(2).map(|pair| (pair[1].offset - pair[0].offset, pair[1].size));
            let near = steps.take_while(|(gap, _)| *gap <= MAX_READ_GAP).map(|(gap, size)| gap as usize * size);
            let bytes = (first.size + near.sum::<usize>()).min(MAX_READ_BYTES);
            let read = self.reader(Isolation::HighWatermark, STORE_WAIT).read(first.offset, bytes).await?;
            let below = |offset: i64| grants.partition_point(|grant| grant.offset < offset);
            for span in read.spans() {
                let wanted: Vec<i64> =
                    grants[below(span.first)..below(span.last + 1)].iter().map(|grant| grant.offset).collect();
                if wanted.is_empty() {
                    continue;
                }
                *covered = below(span.first);
                let batch = read.batch(&span).map_err(undecodable)?;
                if span.is_full() && wanted.len() as i64 == i64::from(span.record_count) {
                    // A copy, so that the response does not keep the whole read in memory.
                    batches.push(batch.to_bytes());
                    found.extend(wanted);
                } else {
                    let bytes = offloaded_bytes(&batch);
                    let partition = self.partition.clone();
                    let (part, offsets) =
                        self.decode(bytes, move || extract(&batch, partition.decode(&batch), &wanted)).await?;
                    batches.extend(part);
                    found.extend(offsets);
                }
            }
            *covered = below(read.next_offset());
        }
        Ok(())
    }

    /// Runs `work` here if it is cheap, and otherwise on a blocking thread once there is memory for its codec.
    async fn decode<T: Send + 'static>(&self, bytes: Option<usize>, work: impl FnOnce() -> T + Send + 'static) -> T {
        let Some(bytes) = bytes else { return work() };
        let _lease = self.shares.resources.pool(Resource::Validation).lease(&memory::holder(&self.key), bytes).await;
        let _slot = self.shares.decompression.0.acquire().await;
        self.shares.offload.run(work).await
    }
}

/// Returns the memory of a batch's codec, or `None` if the batch is cheap to decode.
fn offloaded_bytes(batch: &Batch) -> Option<usize> {
    let is_cheap = matches!(batch.header().compression(), Ok(Compression::None)) && batch.size() <= MAX_READ_BYTES;
    (!is_cheap).then(|| codec_bytes(batch))
}

/// Copies the wanted records into an uncompressed batch with gaps, as compaction leaves it. Also returns their offsets.
fn extract(batch: &Batch, records: RecordViews, wanted: &[i64]) -> Result<(Option<Bytes>, Vec<i64>)> {
    let options = BatchOptions::like(batch.header()).map_err(undecodable)?;
    let mut builder = BatchBuilder::new(BatchOptions { compression: Compression::None, ..options });
    let mut found = Vec::new();
    for record in records {
        let record = record.map_err(undecodable)?;
        if wanted.binary_search(&record.offset).is_ok() {
            builder.push_view(&record).map_err(undecodable)?;
            found.push(record.offset);
        }
        if wanted.last().is_none_or(|last| *last <= record.offset) {
            break;
        }
    }
    Ok(((!found.is_empty()).then(|| builder.build()).transpose().map_err(undecodable)?, found))
}
