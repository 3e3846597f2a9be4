//! Copies one partition into segment objects. It fetches as a consumer does, which covers tiered data.

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_admin::offsets::Position;
use goatq_admin::{Admin, Result, Target, check, check_fetched, single};
use goatq_objects::{SegmentName, SegmentState, SegmentWriter};
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::record::{BatchError, BatchHeader, NO_LEADER_EPOCH, split};
use goatq_protocol::{ErrorCode, PartitionId, Uuid};
use goatq_rpc::backup::BackupCall;

use super::calls::{Leaders, backup_call, is_unknown_call};
use super::cut::Transactions;
use super::draft::Draft;
use super::hold::Hold;
use super::manifest::{Manifest, PartitionCopy, SEGMENT_BYTES, Segment};
use super::repository::{Repository, if_intact};
use super::{Meter, failed, new_id, transient};

/// The first version with topic ids.
pub(super) const FETCH_VERSION: i16 = 13;
pub(super) const FETCH_BYTES: i32 = 4 << 20;
pub(super) const FETCH_WAIT_MS: i32 = 5_000;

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
    /// Whether retention may remove finished jobs from the middle of the log.
    pub(super) is_queue: bool,
    pub(super) delete_retention_ms: i64,
}

impl Job {
    pub(super) fn id(&self) -> PartitionId {
        (self.topic_id, self.partition)
    }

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
    crc: Option<u32>,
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
            crc: None,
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
            self.crc = Some(header.crc);
            length += header.size();
        }
        Ok(records.slice(..length))
    }
}

/// How a log relates to the copy that an earlier run made of it.
#[derive(Debug, PartialEq, Eq)]
enum Continuity {
    Continues,
    /// Compaction has rewritten or removed the copy's last batch.
    Unknown,
    Diverges,
}

/// Compares the copy's last batch, which ends at `end`, with the first batch that the log returns for `end - 1`.
fn continuity(found: &BatchHeader, (end, crc): (i64, u32), is_compacted: bool) -> Continuity {
    let is_rewritten = found.record_count <= found.last_offset_delta || found.delete_horizon_ms().is_some();
    if (found.next_offset(), found.crc) == (end, crc) {
        Continuity::Continues
    } else if is_compacted && (found.base_offset >= end || (is_rewritten && found.next_offset() == end)) {
        Continuity::Unknown
    } else {
        Continuity::Diverges
    }
}

/// Why a copy does not reach its job's end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// The log no longer has this position.
    Missing(i64),
    /// The log has another batch before this offset.
    Diverged(i64),
    /// The copy cannot be trusted.
    Stale,
}

pub(super) struct Copier<'a> {
    pub(super) admin: &'a Admin,
    pub(super) leaders: Leaders<'a>,
    pub(super) hold: &'a Hold<'a>,
    pub(super) draft: &'a Draft<'a>,
    /// See [`Draft::is_own`]. A leader epoch then names one history.
    pub(super) is_own: bool,
    pub(super) meter: &'a Meter,
}

impl Copier<'_> {
    fn time_ms(&self) -> i64 {
        self.draft.manifest.borrow().time_ms
    }

    pub(super) async fn copy(&self, job: &Job) -> Result<()> {
        self.draft.trim(job).await?;
        let mut stop = self.check_history(job).await?;
        loop {
            if let Some(stop) = stop {
                self.start_afresh(job, stop).await?;
            }
            stop = self.extend(job).await?;
            if stop.is_none() {
                return self.draft.complete(job).await;
            }
        }
    }

    /// Discards the copy so far. Fails if the log lacks records that this backup must have.
    async fn start_afresh(&self, job: &Job, stop: Stop) -> Result<()> {
        let name = &job.name;
        let index = job.partition;
        let old = self.draft.copy(job);
        let mut start = job.start;
        let diverged_at = match stop {
            Stop::Missing(offset) => {
                let selection = BTreeMap::from([(name.clone(), vec![index])]);
                let log_start = single(self.admin.locate(&selection, Position::Start, false).await?)?.start;
                if self.hold.omits_deleted {
                    start = log_start;
                } else if offset < log_start {
                    return Err(failed(format!(
                        "partition {name}-{index}: offsets {offset} to {} were deleted before the backup had copied \
                         them, and the leader did not hold them: it has restarted, was out of reach, has a full disk \
                         or runs an older release. No backup was created; run the command again",
                        log_start.min(job.end) - 1
                    )));
                }
                (offset >= log_start).then_some(offset)
            }
            Stop::Diverged(offset) => Some(offset),
            Stop::Stale => None,
        };
        if old.updated_ms == self.time_ms() && start <= old.start_offset {
            return Err(failed(format!("partition {name}-{index} was truncated; run the backup again")));
        }
        if let Some(offset) = diverged_at {
            self.draft
                .report_loss(&format!("partition {name}-{index} has other records before offset {offset}"))
                .await?;
        }
        self.meter.total.update(|total| total.saturating_add_signed(old.end_offset() - start));
        self.draft.advance(job, PartitionCopy::empty(start, self.time_ms())).await
    }

    /// Checks that the log still has the last batch of the inherited copy.
    async fn check_history(&self, job: &Job) -> Result<Option<Stop>> {
        let Some(last) = self.draft.copy(job).segments.pop() else { return Ok(None) };
        if self.is_own && last.last_epoch == job.leader_epoch {
            return Ok(None);
        }
        let end = last.summary.next_offset;
        let crc = match last.last_crc {
            Some(crc) => Some(crc),
            None => if_intact(self.draft.repository.batches_at(job.id(), &last, end - 1).await)?
                .and_then(|batches| Some(batches.first()?.header().crc)),
        };
        let Some(crc) = crc else { return Ok(Some(Stop::Stale)) };
        loop {
            let Some((_, records)) = self.fetch(job, (end - 1, last.last_epoch), 1).await? else {
                return Ok(Some(Stop::Missing(end - 1)));
            };
            // A throttled fetch returns nothing.
            let Some(found) = split(&records).next() else { continue };
            return Ok(
                match continuity(found.map_err(failed)?.header(), (end, crc), job.is_compacted || job.is_queue) {
                    Continuity::Continues => None,
                    // The leader has compared the epochs.
                    Continuity::Unknown => (!self.is_own).then_some(Stop::Stale),
                    Continuity::Diverges => Some(Stop::Diverged(end)),
                },
            );
        }
    }

    /// Returns whether compaction may have removed a tombstone or marker for a record in a copy of that time.
    async fn may_miss_deletions(&self, job: &Job, copied_ms: i64) -> Result<bool> {
        let age_ms = self.time_ms() - copied_ms;
        if age_ms == 0 || age_ms >= job.delete_retention_ms {
            return Ok(age_ms != 0);
        } else if !job.is_compacted {
            return Ok(false);
        }
        let call = BackupCall::TombstoneRetention { topic_id: job.topic_id, partition: job.partition };
        let ask = async |leader| backup_call::<i64>(self.admin, leader, &call, Bytes::new()).await;
        match self.leaders.call(&job.name, job.partition, ask).await {
            Err(error) if is_unknown_call(&error) => Ok(false),
            unchanged_since_ms => Ok(unchanged_since_ms? > copied_ms),
        }
    }

    /// Extends the copy to the job's end.
    async fn extend(&self, job: &Job) -> Result<Option<Stop>> {
        let copy = self.draft.copy(job);
        let time_ms = self.time_ms();
        let mut tail = Tail::of(&copy);
        let may_miss_deletions = tail.offset < job.end && self.may_miss_deletions(job, copy.updated_ms).await?;
        while tail.offset < job.end {
            let id = new_id()?;
            let mut writer = None;
            let stop = self.fill(job, &mut tail, id, &mut writer).await;
            let stop = stop.map(|stop| stop.or((tail.is_compacted && may_miss_deletions).then_some(Stop::Stale)));
            let Some(writer) = writer else { return stop };
            if stop != Ok(None) {
                writer.abort().await;
                return stop;
            }
            let mut copy = self.draft.copy(job);
            copy.segments.push(Segment {
                id,
                // A restore rebuilds the log's state from the batches.
                summary: writer.finish(SegmentState::default()).await?,
                last_epoch: tail.epoch,
                last_crc: tail.crc.filter(|_| self.draft.is_indexed),
                transactions: tail.transactions,
                compacted_by_ms: (job.is_compacted && tail.is_compacted).then_some(time_ms),
            });
            tail = Tail::of(&copy);
            self.draft.advance(job, copy).await?;
        }
        Ok(None)
    }

    /// Uploads the batches of one segment.
    async fn fill(
        &self,
        job: &Job,
        tail: &mut Tail,
        id: Uuid,
        writer: &mut Option<SegmentWriter>,
    ) -> Result<Option<Stop>> {
        let Repository { bucket, layout, .. } = self.draft.repository;
        while tail.offset < job.end && writer.as_ref().is_none_or(|writer| writer.data_bytes() < SEGMENT_BYTES) {
            let Some((leader, records)) = self.fetch(job, (tail.offset, tail.epoch), FETCH_BYTES).await? else {
                return Ok(Some(Stop::Missing(tail.offset)));
            };
            let from = tail.offset;
            let batches = tail.advance(&records, job.end)?;
            if job.is_compacted && tail.is_compacted {
                self.check_compaction(job, leader, from).await?;
            }
            self.meter.advance(tail.offset.abs_diff(from), batches.len() as u64);
            if let Some(base_offset) = tail.base_offset {
                let name = SegmentName { topic_id: job.topic_id, partition: job.partition, base_offset, id };
                writer.get_or_insert_with(|| SegmentWriter::new(bucket, layout.segment(&name))).append(batches).await?;
            }
        }
        Ok(None)
    }

    /// Fails if a record after the job's end may have replaced one that the leader has just left out.
    async fn check_compaction(&self, job: &Job, leader: Target, from: i64) -> Result<()> {
        if !self.admin.retrying(|| self.hold.has_compacted(leader, job, self.time_ms())).await? {
            return Ok(());
        }
        Err(failed(format!(
            "partition {}-{}: the leader compacted offsets {from} to {} before the backup had copied them, so keys may \
             be missing. It has restarted, was out of reach or has a full disk. No backup was created; run the command \
             again",
            job.name,
            job.partition,
            job.end - 1
        )))
    }

    /// Returns the leader and its records from an offset that follows a batch of that epoch. Returns `None` if it has
    /// deleted or truncated that position.
    async fn fetch(
        &self,
        job: &Job,
        (fetch_offset, last_fetched_epoch): (i64, i32),
        max_bytes: i32,
    ) -> Result<Option<(Target, Bytes)>> {
        let name = &job.name;
        let partition = job.partition;
        let partitions = vec![FetchPartition {
            partition,
            fetch_offset,
            last_fetched_epoch,
            partition_max_bytes: max_bytes,
            ..FetchPartition::default()
        }];
        let request = FetchRequest {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            max_bytes,
            topics: vec![FetchTopic { topic_id: job.topic_id, partitions, ..FetchTopic::default() }],
            ..FetchRequest::default()
        };
        let attempt = async |leader| {
            let response = self.admin.send(leader, &request, FETCH_VERSION).await?;
            check(response.error_code, None)?;
            if response.throttle_time_ms > 0 && response.responses.is_empty() {
                return Ok(Some((leader, Bytes::new())));
            }
            let data = single(single(response.responses)?.partitions)?;
            let records = match data.error_code {
                _ if data.diverging_epoch.end_offset >= 0 => None,
                code if code == ErrorCode::OffsetOutOfRange.code() => self.hold.read(leader, job, fetch_offset).await?,
                code => {
                    check_fetched(name, partition, fetch_offset, code)?;
                    Some(data.records.unwrap_or_default().into_bytes())
                }
            };
            if records.as_ref().is_some_and(Bytes::is_empty) && response.throttle_time_ms == 0 {
                return Err(transient(format!(
                    "partition {name}-{partition} returns nothing at offset {fetch_offset}"
                )));
            }
            Ok(records.map(|records| (leader, records)))
        };
        self.leaders.call(name, partition, attempt).await
    }
}
