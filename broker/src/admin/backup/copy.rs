//! Copies one partition into segment objects. It fetches as a consumer does, which covers tiered data.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::{BatchError, NO_LEADER_EPOCH, split};
use goatq_protocol::{ErrorCode, Uuid};

use super::calls::Leaders;
use super::cut::Transactions;
use super::hold::Hold;
use super::manifest::{Manifest, PartitionCopy, SEGMENT_BYTES, Segment, bytes};
use super::repository::Repository;
use super::{Meter, failed, new_id, transient};
use crate::admin::error::check_partition;
use crate::admin::offsets::Position;
use crate::admin::{Admin, Result, check, single};
use crate::objects::{SegmentName, SegmentState, SegmentWriter};

/// The first version with topic ids.
const FETCH_VERSION: i16 = 13;
const FETCH_BYTES: i32 = 4 << 20;
const FETCH_WAIT_MS: i32 = 5_000;

/// A partition to copy.
#[derive(Debug)]
pub(super) struct Job {
    /// The topic's position in the manifest.
    pub(super) topic: usize,
    pub(super) name: String,
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    pub(super) leader_epoch: i32,
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) is_compacted: bool,
    pub(super) delete_retention_ms: i64,
}

impl Job {
    pub(super) fn copy<'a>(&self, manifest: &'a Manifest) -> &'a PartitionCopy {
        &manifest.topics[self.topic].partitions[self.partition as usize]
    }

    pub(super) fn copy_mut<'a>(&self, manifest: &'a mut Manifest) -> &'a mut PartitionCopy {
        &mut manifest.topics[self.topic].partitions[self.partition as usize]
    }
}

/// The end of the copy, including the segment that is being uploaded.
#[derive(Debug)]
struct Tail {
    offset: i64,
    epoch: i32,
    transactions: Transactions,
    /// The base offset of that segment, once it has a batch.
    base_offset: Option<i64>,
    /// Whether compaction has removed records from that segment's range.
    is_compacted: bool,
}

impl Tail {
    fn of(copy: &PartitionCopy) -> Self {
        let last = copy.segments.last();
        Self {
            offset: copy.end_offset(),
            epoch: last.map_or(NO_LEADER_EPOCH, |segment| segment.last_epoch),
            transactions: last.map(|segment| segment.transactions.next()).unwrap_or_default(),
            base_offset: None,
            is_compacted: false,
        }
    }

    /// Advances over the whole batches until it reaches `end`, and returns them.
    fn advance(&mut self, records: &Bytes, end: i64) -> Result<Bytes> {
        let mut length = 0;
        for batch in split(records) {
            let header = match batch {
                _ if self.offset >= end => break,
                Err(BatchError::Truncated { .. }) if length > 0 => break,
                batch => *batch.map_err(failed)?.header(),
            };
            self.is_compacted |= header.base_offset > self.offset || header.record_count <= header.last_offset_delta;
            self.base_offset.get_or_insert(header.base_offset);
            self.transactions.observe(&header);
            (self.offset, self.epoch) = (header.next_offset(), header.partition_leader_epoch);
            length += header.size();
        }
        Ok(records.slice(..length))
    }
}

/// Returns whether compaction has removed records from the batches that cover `offset..end`.
fn has_gap(records: &Bytes, mut offset: i64, end: i64) -> bool {
    split(records).map_while(Result::ok).any(|batch| {
        let (header, expected) = (batch.header(), offset);
        offset = header.next_offset();
        expected < end && (header.base_offset > expected || header.record_count <= header.last_offset_delta)
    })
}

pub(super) struct Copier<'a> {
    pub(super) admin: &'a Admin,
    pub(super) leaders: Leaders<'a>,
    pub(super) hold: &'a Hold<'a>,
    pub(super) repository: &'a Repository,
    /// Gains each segment when it is uploaded.
    pub(super) manifest: &'a RefCell<Manifest>,
    pub(super) meter: &'a Meter,
}

impl Copier<'_> {
    fn with_copy<T>(&self, job: &Job, access: impl FnOnce(&mut PartitionCopy) -> T) -> T {
        access(job.copy_mut(&mut self.manifest.borrow_mut()))
    }

    pub(super) async fn copy(&self, job: &Job) -> Result<()> {
        let time_ms = self.manifest.borrow().time_ms;
        while let Some(stopped_at) = self.extend(job, time_ms).await? {
            let (name, index) = (&job.name, job.partition);
            let selection = BTreeMap::from([(name.clone(), vec![index])]);
            let log_start = single(self.admin.locate(&selection, Position::Start, false).await?)?.start;
            if stopped_at < log_start.min(job.end) && !self.hold.omits_deleted {
                return Err(failed(format!(
                    "partition {name}-{index}: offsets {stopped_at} to {} were deleted before the backup had copied \
                     them, and the leader did not hold them: it has restarted, was out of reach, has a full disk or \
                     runs an older release. No backup was created; run the command again",
                    log_start.min(job.end) - 1
                )));
            }
            let start = if self.hold.omits_deleted { log_start } else { job.start };
            let old = self.with_copy(job, |copy| std::mem::replace(copy, PartitionCopy::empty(start, time_ms)));
            if old.updated_ms == time_ms && start <= old.start_offset {
                return Err(failed(format!("partition {name}-{index} was truncated; run the backup again")));
            }
            self.meter.total.update(|total| total.saturating_add_signed(old.end_offset() - start));
        }
        self.with_copy(job, |copy| {
            copy.updated_ms = time_ms;
            copy.initial_bytes.get_or_insert(bytes(&copy.segments));
        });
        Ok(())
    }

    /// Extends the copy to the job's end. Returns the offset at which the log does not continue it, if any.
    async fn extend(&self, job: &Job, time_ms: i64) -> Result<Option<i64>> {
        let (mut tail, updated_ms) = self.with_copy(job, |copy| (Tail::of(copy), copy.updated_ms));
        if tail.offset >= job.end && ![NO_LEADER_EPOCH, job.leader_epoch].contains(&tail.epoch) {
            return Ok(self.fetch(job, &tail).await?.is_none().then_some(tail.offset));
        }
        // After this long, compaction may have removed a tombstone or marker for a record in the copy.
        let may_miss_deletions = updated_ms != time_ms && time_ms - updated_ms >= job.delete_retention_ms;
        while tail.offset < job.end {
            let (id, mut writer) = (new_id()?, None);
            let continues = self.fill(job, &mut tail, id, &mut writer).await;
            let stopped_at = continues.map(|continues| match continues {
                true => (tail.is_compacted && may_miss_deletions).then_some(job.end),
                false => Some(tail.offset),
            });
            let Some(writer) = writer else { return stopped_at };
            if stopped_at != Ok(None) {
                writer.abort().await;
                return stopped_at;
            }
            // A restore rebuilds the log's state from the batches.
            let summary = writer.finish(SegmentState::default()).await?;
            let compacted_by_ms = (job.is_compacted && tail.is_compacted).then_some(time_ms);
            let segment =
                Segment { id, summary, last_epoch: tail.epoch, transactions: tail.transactions, compacted_by_ms };
            tail = self.with_copy(job, |copy| {
                copy.segments.push(segment);
                Tail::of(copy)
            });
        }
        Ok(None)
    }

    /// Uploads the batches of one segment. Returns false if the log does not continue the copy.
    async fn fill(&self, job: &Job, tail: &mut Tail, id: Uuid, writer: &mut Option<SegmentWriter>) -> Result<bool> {
        let Repository { bucket, layout, .. } = self.repository;
        while tail.offset < job.end && writer.as_ref().is_none_or(|writer| writer.data_bytes() < SEGMENT_BYTES) {
            let Some(records) = self.fetch(job, tail).await? else { return Ok(false) };
            let (from, batches) = (tail.offset, tail.advance(&records, job.end)?);
            self.meter.advance(tail.offset.abs_diff(from), batches.len() as u64);
            if let Some(base_offset) = tail.base_offset {
                let name = SegmentName { topic_id: job.topic_id, partition: job.partition, base_offset, id };
                writer.get_or_insert_with(|| SegmentWriter::new(bucket, layout.segment(&name))).append(batches).await?;
            }
        }
        Ok(true)
    }

    /// Returns the records after `tail`, or `None` if retention or a truncation has removed that position.
    async fn fetch(&self, job: &Job, tail: &Tail) -> Result<Option<Bytes>> {
        let (name, partition, fetch_offset) = (&job.name, job.partition, tail.offset);
        let expects_records = fetch_offset < job.end;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset,
            last_fetched_epoch: tail.epoch,
            partition_max_bytes: FETCH_BYTES,
            ..FetchPartition::default()
        }];
        let request = FetchRequest {
            max_wait_ms: if expects_records { FETCH_WAIT_MS } else { 0 },
            min_bytes: 1,
            max_bytes: FETCH_BYTES,
            topics: vec![FetchTopic { topic_id: job.topic_id, partitions, ..FetchTopic::default() }],
            ..FetchRequest::default()
        };
        let attempt = async |leader| {
            let response = self.admin.send(leader, &request, FETCH_VERSION).await?;
            check(response.error_code, None)?;
            if response.throttle_time_ms > 0 && response.responses.is_empty() {
                return Ok(Some(Bytes::new()));
            }
            let data = single(single(response.responses)?.partitions)?;
            let records = match data.error_code {
                _ if data.diverging_epoch.end_offset >= 0 => None,
                code if code == ErrorCode::OffsetOutOfRange.code() => self.hold.read(leader, job, fetch_offset).await?,
                code => {
                    check_partition(name, partition, code, None)?;
                    Some(data.records.unwrap_or_default().into_bytes())
                }
            };
            let Some(records) = records else { return Ok(None) };
            if records.is_empty() && expects_records && response.throttle_time_ms == 0 {
                return Err(transient(format!(
                    "partition {name}-{partition} returns nothing at offset {fetch_offset}"
                )));
            }
            let time_ms = self.manifest.borrow().time_ms;
            let may_lack_keys = job.is_compacted && expects_records && has_gap(&records, fetch_offset, job.end);
            if may_lack_keys && self.hold.has_compacted(leader, job, time_ms).await? {
                return Err(failed(format!(
                    "partition {name}-{partition}: the leader compacted offsets from {fetch_offset} on before the \
                     backup had copied them, so keys may be missing. It has restarted, was out of reach or has a full \
                     disk. No backup was created; run the command again"
                )));
            }
            Ok(Some(records))
        };
        self.leaders.call(name, partition, attempt).await
    }
}
