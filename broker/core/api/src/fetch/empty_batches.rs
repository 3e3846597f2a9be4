//! Hides batches without records from the consumers that may fail on them.
//!
//! Kafka's logs have few such batches. goatQ's also get them from deduplication, thinning, mirrors, repairs and the
//! cleaner of release 0.4.
//!
//! | Response | Effect |
//! |---|---|
//! | Two empty batches in a row | kafka-go panics |
//! | Only empty batches | kafka-go returns to offset 1, kafka-python 2.0 raises, KafkaJS and sarama stop advancing |
//! | Only empty batches, about ten times | librdkafka reports a message that is too large |
//! | An emptied transaction marker | kafka-python and aiokafka raise |
//! | Only a compressed batch whose records lie below the fetch offset | kafka-go stops advancing |
//!
//! A response therefore has at most one empty batch, at its end, which lets a consumer reach the log end offset. After
//! a read without records, the connection remembers where it ended, and the fetch continues there. If no record
//! follows in time, a commit marker of no producer moves the consumer past the gap.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use goatq_partition::Partition;
use goatq_protocol::Uuid;
use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_TIMESTAMP};
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log::{BatchSpan, Batches};
use parking_lot::Mutex;

use crate::RequestContext;
use crate::common::librdkafka;

/// First version that gets batches as they are stored, except for librdkafka. Mirrors and backups rely on that.
const UNFILTERED_VERSION: i16 = 13;
/// First version whose clients all hide markers from the application.
const MARKER_VERSION: i16 = 11;
/// The most partitions for which a connection remembers a gap.
const MAX_GAPS: usize = 16_384;

/// Offsets without records, from a consumer's fetch offset on.
struct Gap {
    leader_epoch: i32,
    offsets: Range<i64>,
    /// The leader epoch of the last batch.
    last_epoch: i32,
}

/// A connection's gaps, by topic id and partition index.
#[derive(Clone, Default)]
struct Gaps(Arc<Mutex<BTreeMap<(Uuid, i32), Gap>>>);

/// Where a partition is read.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadStart {
    pub(super) fetch_offset: i64,
    /// The fetch offset, or the end of the gap that it lies in.
    pub(super) offset: i64,
    leader_epoch: i32,
    /// The leader epoch of the last skipped batch.
    last_epoch: i32,
}

impl ReadStart {
    pub(super) fn at(fetch_offset: i64) -> Self {
        Self { fetch_offset, offset: fetch_offset, leader_epoch: -1, last_epoch: -1 }
    }
}

pub(super) struct EmptyBatchFilter {
    gaps: Gaps,
    sends_marker: bool,
    offload: Offload,
    /// Whether a read has found only empty batches.
    pub(super) has_skipped: bool,
    /// Whether a read has found records.
    pub(super) has_records: bool,
}

impl EmptyBatchFilter {
    /// Returns the filter for a consumer's fetch, if it needs one.
    pub(super) fn for_consumer(cx: &RequestContext) -> Option<Self> {
        if cx.api_version >= UNFILTERED_VERSION && !librdkafka::is_client(cx) {
            return None;
        }
        cx.connection.extensions.keep(Gaps::default);
        Some(Self {
            gaps: cx.connection.extensions.get()?,
            sends_marker: cx.api_version >= MARKER_VERSION,
            offload: cx.node.offload,
            has_skipped: false,
            has_records: false,
        })
    }

    pub(super) fn read_start(&self, partition: &Partition, fetch_offset: i64) -> ReadStart {
        let start = ReadStart { leader_epoch: partition.leader_epoch(), ..ReadStart::at(fetch_offset) };
        let key = (partition.topic_id(), partition.index());
        let mut gaps = self.gaps.0.lock();
        let Some(gap) = gaps.get(&key) else { return start };
        let is_in_log = fetch_offset >= partition.log_start_offset() && gap.offsets.end <= partition.high_watermark();
        if is_in_log && gap.leader_epoch == start.leader_epoch && gap.offsets.contains(&fetch_offset) {
            return ReadStart { offset: gap.offsets.end, last_epoch: gap.last_epoch, ..start };
        }
        gaps.remove(&key);
        start
    }

    /// Turns the batches that were read into those to send. The consumer must not advance past `readable_end`.
    pub(super) async fn apply(
        &mut self,
        partition: &Partition,
        start: ReadStart,
        readable_end: i64,
        batches: Batches,
    ) -> Vec<Bytes> {
        if !batches.is_empty() && batches.spans().all(|span| span.is_full()) {
            self.has_records = true;
            return batches.into_wire();
        }
        let last = batches.spans().last();
        if self.has_records_from(start.offset, partition, &batches).await {
            self.has_records = true;
            let mut chunks = batches.select_for_wire(|span| span.record_count > 0);
            chunks.extend(last.filter(|span| span.record_count == 0).and_then(empty_batch));
            return chunks;
        }
        let end = last.map_or(start.offset, |span| span.last + 1).min(readable_end);
        let last_epoch = last.map_or(start.last_epoch, |span| span.leader_epoch);
        if end > start.offset {
            self.remember(
                partition,
                Gap { leader_epoch: start.leader_epoch, offsets: start.fetch_offset..end, last_epoch },
            );
        }
        if self.sends_marker && end > start.fetch_offset {
            return Vec::from_iter(marker(end - 1, last_epoch));
        }
        Vec::new()
    }

    /// Returns whether any record is at or after `offset`. An unreadable one counts, so that the consumer reports it.
    async fn has_records_from(&self, offset: i64, partition: &Partition, batches: &Batches) -> bool {
        let Some(last) = batches.spans().filter(|span| span.record_count > 0).last() else { return false };
        if last.first >= offset {
            return true;
        }
        let Ok(batch) = batches.batch(&last) else { return true };
        let mut records = partition.decode(&batch);
        self.offload.run(move || !records.all(|record| record.is_ok_and(|record| record.offset < offset))).await
    }

    fn remember(&mut self, partition: &Partition, gap: Gap) {
        let mut gaps = self.gaps.0.lock();
        gaps.insert((partition.topic_id(), partition.index()), gap);
        if gaps.len() > MAX_GAPS {
            gaps.clear();
        } else {
            self.has_skipped = true;
        }
    }
}

/// Builds an empty batch that ends like `span`, and that is no marker.
fn empty_batch(span: BatchSpan) -> Option<Bytes> {
    let options = BatchOptions {
        base_offset: span.last,
        last_offset: Some(span.last),
        partition_leader_epoch: span.leader_epoch,
        ..BatchOptions::default()
    };
    BatchBuilder::new(options).build().ok()
}

fn marker(offset: i64, leader_epoch: i32) -> Option<Bytes> {
    let marker = EndTxnMarker { committed: true, coordinator_epoch: 0 };
    let mut batch = marker.to_batch(NO_PRODUCER_ID, NO_PRODUCER_EPOCH, NO_TIMESTAMP).ok()?;
    batch.assign(offset, leader_epoch).ok()?;
    Some(batch.to_bytes())
}
