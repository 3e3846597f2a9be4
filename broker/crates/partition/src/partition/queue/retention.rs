//! Keeps retention from deleting delayed records, and the message ids that a new leader would need.
//!
//! The rule depends only on the records and the topic's configs, so each replica applies it alone, with or without
//! consumers. A replica reads a segment when retention is about to delete it.

use goatq_config::queue::TopicQueue;
use goatq_config::queue::headers::QueueHeaders;
use goatq_protocol::record::RecordView;
use goatq_storage::error::LogError;

use crate::partition::Partition;

/// How long consumers have to process a delayed record before `retention.bytes` may delete it.
const SIZE_GRACE_MS: i64 = 3_600_000;

/// Where the last scan stopped.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Scan {
    /// The queue settings, `retention.ms` and the leader epoch for which `next` holds.
    inputs: (TopicQueue, i64, i32),
    /// Retention may delete the records below this offset.
    next: i64,
    /// Whether the record at `next` holds back retention.
    is_held: bool,
}

/// Returns until when a record must stay, if it has a claim of its own.
fn kept_until_ms(record: &RecordView, config: &TopicQueue, grace_ms: i64) -> Option<i64> {
    let parsed = QueueHeaders::parse(record.headers(), record.timestamp);
    let window_end = parsed.message_id.map(|_| record.timestamp.saturating_add(config.deduplication_window_ms));
    parsed.due_ms(config).map(|due_ms| due_ms.saturating_add(grace_ms)).max(window_end)
}

impl Partition {
    /// Returns the offset below which retention may delete. Blocks, but returns early once `is_stopping`.
    pub fn retention_limit(&self, now_ms: i64, is_stopping: impl Fn() -> bool) -> Result<i64, LogError> {
        let (log, high_watermark, topic) = (self.log(), self.high_watermark(), self.config());
        if self.queue_config().is_none() || !topic.delete {
            return Ok(high_watermark);
        }
        let expired = |retention_ms| log.expired_end(retention_ms, topic.log.retention_bytes, now_ms, high_watermark);
        self.deletable_end(expired(topic.log.retention_ms)?, expired(-1)?, now_ms, is_stopping)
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
        let Some(config) = self.queue_config() else { return Ok(end) };
        let retention_ms = Some(self.config().log.retention_ms).filter(|ms| *ms >= 0).unwrap_or(i64::MAX);
        let (before, inputs) = (*self.queue.retention.lock(), (config, retention_ms, self.leader_epoch()));
        let from = self.log().log_start_offset().max(if before.inputs == inputs { before.next } else { 0 });
        let claim = |record: RecordView| {
            let grace_ms = if record.offset < by_size { retention_ms.min(SIZE_GRACE_MS) } else { retention_ms };
            let until_ms = kept_until_ms(&record, &config, grace_ms)?;
            (record.offset >= from && until_ms > now_ms).then_some((record.offset, until_ms))
        };
        let mut scan = Scan { inputs, next: from, is_held: false };
        while scan.next < end && !scan.is_held && !is_stopping() {
            let batches = self.next_batches(&mut scan.next, end).map_err(std::io::Error::other)?;
            let data = batches.iter().filter(|batch| !batch.header().is_control());
            let held = data.flat_map(|batch| self.decode(batch).flatten()).find_map(claim);
            if let Some((offset, until_ms)) = held {
                (scan.next, scan.is_held) = (offset, true);
                if !before.is_held {
                    tracing::warn!(partition = ?self, offset, until_ms, "keeping segments past their retention for a \
                        record that is delayed or in its deduplication window; DeleteRecords frees them earlier");
                }
            }
        }
        *self.queue.retention.lock() = scan;
        Ok(scan.next.min(end))
    }

    /// Returns whether the last retention check kept segments for a record's sake.
    pub fn is_retention_held(&self) -> bool {
        self.queue.retention.lock().is_held
    }
}
