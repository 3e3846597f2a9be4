//! Keeps retention from deleting unfinished jobs, delayed records, and the message ids that a new leader would need.
//!
//! Each replica applies the rule alone. The share coordinators tell it where the unfinished jobs begin ([`Needed`]). For
//! the other claims, it reads a segment when retention is about to delete it.

use goatq_config::queue::TopicQueue;
use goatq_config::queue::headers::QueueHeaders;
use goatq_protocol::record::RecordView;
use goatq_storage::error::LogError;

use crate::Partition;

/// How long consumers have to process a delayed record before `retention.bytes` may delete it.
const SIZE_GRACE_MS: i64 = 3_600_000;

/// What the queues of a partition still need. Until that is known, they need everything.
#[derive(Debug, Clone, Copy, Default)]
pub struct Needed {
    /// No queue has an unfinished record below this offset.
    pub from: i64,
    /// Whether any queue keeps its jobs here.
    pub has_queue: bool,
}

/// Where the last scan stopped.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Scan {
    /// The rule and the leader epoch for which `next` holds.
    inputs: (Claims, i32),
    /// Retention may delete the records below this offset.
    next: i64,
    /// Whether the record at `next` holds back retention.
    is_held: bool,
    /// Whether an unfinished job does.
    has_job: bool,
}

/// The rule for the claims that records have of their own.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Claims {
    config: TopicQueue,
    retention_ms: i64,
    /// A queue reads delayed records from the object store, where its own claim keeps them.
    ignores_delays: bool,
}

impl Claims {
    /// Returns until when a record must stay. The offsets below `by_size` exceed `retention.bytes`.
    pub(super) fn kept_until_ms(&self, record: &RecordView, by_size: i64) -> Option<i64> {
        let grace_ms = if record.offset < by_size { self.retention_ms.min(SIZE_GRACE_MS) } else { self.retention_ms };
        let parsed = QueueHeaders::parse(record.headers(), record.timestamp);
        let window_end =
            parsed.message_id.map(|_| record.timestamp.saturating_add(self.config.deduplication_window_ms));
        let due_ms = if self.ignores_delays { None } else { parsed.due_ms(&self.config) };
        due_ms.map(|due_ms| due_ms.saturating_add(grace_ms)).max(window_end)
    }
}

impl Partition {
    pub fn set_needed(&self, needed: Needed) {
        *self.queue.needed.lock() = needed;
    }

    /// Lowers `end`, up to which retention would delete, to the first unfinished job.
    pub fn without_jobs(&self, end: i64) -> i64 {
        let from = if self.queue_config().is_some() { self.queue.needed.lock().from } else { i64::MAX };
        let kept = end.min(from.max(self.log_start_offset()));
        self.queue.retention.lock().has_job = kept < end;
        kept
    }

    pub(super) fn claims(&self) -> Option<Claims> {
        Some(Claims {
            config: self.queue_config()?,
            retention_ms: Some(self.config().log.retention_ms).filter(|ms| *ms >= 0).unwrap_or(i64::MAX),
            ignores_delays: self.is_tiered() && self.queue.needed.lock().has_queue,
        })
    }

    /// Returns the offset below which retention may delete. Blocks, but returns early once `is_stopping`.
    pub fn retention_limit(&self, now_ms: i64, is_stopping: impl Fn() -> bool) -> Result<i64, LogError> {
        let log = self.log();
        let high_watermark = self.high_watermark();
        let topic = self.config();
        if self.queue_config().is_none() || !topic.delete {
            return Ok(high_watermark);
        }
        let expired = |retention_ms| log.expired_end(retention_ms, topic.log.retention_bytes, now_ms, high_watermark);
        self.deletable_end(self.without_jobs(expired(topic.log.retention_ms)?), expired(-1)?, now_ms, is_stopping)
    }

    /// Lowers `end`, up to which retention would delete, to the first local record that must stay. The offsets below
    /// `by_size` exceed `retention.bytes`. Blocks.
    pub fn deletable_end(
        &self,
        end: i64,
        by_size: i64,
        now_ms: i64,
        is_stopping: impl Fn() -> bool,
    ) -> Result<i64, LogError> {
        let Some(claims) = self.claims() else { return Ok(end) };
        let before = *self.queue.retention.lock();
        let inputs = (claims, self.leader_epoch());
        let from = self.log().log_start_offset().max(if before.inputs == inputs { before.next } else { 0 });
        let claim = |record: RecordView| {
            let until_ms = claims.kept_until_ms(&record, by_size)?;
            ((from..end).contains(&record.offset) && until_ms > now_ms).then_some((record.offset, until_ms))
        };
        let mut scan = Scan { inputs, next: from, is_held: false, ..before };
        while scan.next < end.min(self.log_end_offset()) && !scan.is_held && !is_stopping() {
            let batches = self.next_batches(&mut scan.next).map_err(std::io::Error::other)?;
            // The first unfinished job may be in the middle of a batch.
            scan.next = scan.next.min(end);
            let data = batches.iter().filter(|batch| !batch.header().is_control());
            let held = data.flat_map(|batch| self.decode(batch).flatten()).find_map(claim);
            if let Some((offset, until_ms)) = held {
                (scan.next, scan.is_held) = (offset, true);
                if !before.is_held {
                    tracing::warn!(partition = ?self, offset, until_ms, "keeping a record past its retention, because it is \
                        delayed or in its deduplication window");
                }
            }
        }
        *self.queue.retention.lock() = scan;
        Ok(scan.next.min(end))
    }

    /// Returns whether the last retention check kept segments for a record's sake.
    pub fn is_retention_held(&self) -> bool {
        let scan = self.queue.retention.lock();
        scan.is_held || scan.has_job
    }
}
