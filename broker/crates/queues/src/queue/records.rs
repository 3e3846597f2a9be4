//! Reads a queue's records from the log: their attributes for the scheduler, and their content for members.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use goatq_config::queue::registry;
use goatq_partition::PartitionReadError;
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::validate::memory::codec_bytes;
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, Compression, RecordViews};
use goatq_runtime::resources::Resource;

use super::Queue;
use crate::memory;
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

impl Queue {
    /// Reads on from `from`, which the group may see. Returns the offset reached, and the deliverable records below it.
    pub(super) async fn scan(&self, from: i64, rules: Arc<QueueRules>) -> Result<(i64, Vec<Entry>)> {
        self.scan_up_to(from, MAX_SCAN_RECORDS, rules).await
    }

    pub(super) async fn scan_up_to(
        &self,
        from: i64,
        max_records: usize,
        rules: Arc<QueueRules>,
    ) -> Result<(i64, Vec<Entry>)> {
        let read = self.partition.read_batches(self.leader_epoch, from, MAX_READ_BYTES, rules.isolation()).await?;
        let end = read.next_offset();
        let deliverable = read.spans().filter(|span| read.is_deliverable(span));
        let batches = deliverable.map(|span| read.batch(&span).map_err(undecodable)).collect::<Result<Vec<_>>>()?;
        let group = self.key.group.clone();
        let bytes = batches.iter().filter_map(offloaded_bytes).max();
        let (partition, image) = (self.partition.clone(), self.shares.images.borrow().clone());
        let decode = move || {
            // A worker may have forwarded the header from another queue.
            let is_forwarded = |only: &str| registry::is_elsewhere(&image, only, partition.topic());
            let skips = |only: &[u8]| only != group.as_bytes() && !str::from_utf8(only).is_ok_and(is_forwarded);
            let mut entries = Vec::new();
            for record in batches.iter().flat_map(|batch| partition.decode(batch)) {
                let record = record.map_err(undecodable)?;
                if entries.len() >= max_records.min(rules.lookahead) {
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

    /// Returns batches that hold only the granted records, and the offsets that the log still has.
    pub(super) async fn read_granted(&self, mut grants: &[Grant]) -> Result<(Vec<Bytes>, Vec<i64>)> {
        let (mut batches, mut found) = (Vec::new(), Vec::new());
        while let Some(first) = grants.first() {
            let steps = grants.windows(2).map(|pair| (pair[1].offset - pair[0].offset, pair[1].size));
            let near = steps.take_while(|(gap, _)| *gap <= MAX_READ_GAP).map(|(gap, size)| gap as usize * size);
            let bytes = (first.size + near.sum::<usize>()).min(MAX_READ_BYTES);
            let read =
                self.partition.read_batches(self.leader_epoch, first.offset, bytes, Isolation::HighWatermark).await?;
            let below = |offset: i64| grants.partition_point(|grant| grant.offset < offset);
            for span in read.spans() {
                let wanted: Vec<i64> =
                    grants[below(span.first)..below(span.last + 1)].iter().map(|grant| grant.offset).collect();
                if wanted.is_empty() {
                    continue;
                }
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
            grants = &grants[below(read.next_offset())..];
        }
        Ok((batches, found))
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
