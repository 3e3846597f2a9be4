//! What the copy's retention and compaction can have removed. Any other record that it lacks is lost.

use std::ops::Range;

use goatq_protocol::record::Batch;

use super::snapshot::Topic;
use crate::Result;
use crate::backup::compare::log::{Log, scan};
use crate::configs::value_of;

/// A topic's configs that remove records. The default removes none.
#[derive(Clone, Copy, Default)]
pub(super) struct Cleanup {
    pub(super) deletes: bool,
    pub(super) retention_ms: Option<i64>,
    pub(super) retention_bytes: Option<u64>,
    pub(super) compacts: bool,
    pub(super) min_compaction_lag_ms: i64,
    pub(super) delete_retention_ms: i64,
}

impl Cleanup {
    pub(super) fn of(topic: &Topic) -> Self {
        let number = |key| value_of::<i64>(&topic.configs, key);
        Self {
            deletes: topic.has_policy("delete"),
            retention_ms: number("retention.ms").filter(|limit| *limit >= 0),
            retention_bytes: number("retention.bytes").and_then(|limit| limit.try_into().ok()),
            compacts: topic.has_policy("compact"),
            min_compaction_lag_ms: number("min.compaction.lag.ms").unwrap_or(0),
            delete_retention_ms: number("delete.retention.ms").unwrap_or(0),
        }
    }

    /// The age of a record without a timestamp is unknown.
    pub(super) fn has_expired(&self, timestamp: i64, now_ms: i64) -> bool {
        self.deletes && timestamp >= 0 && self.retention_ms.is_some_and(|limit| now_ms - timestamp >= limit)
    }

    /// Returns whether a cleaner may have reached a record.
    pub(super) fn may_compact(&self, timestamp: i64, now_ms: i64) -> bool {
        self.compacts && has_waited(timestamp, self.min_compaction_lag_ms, now_ms)
    }

    /// Returns whether a cleaner that has reached a key's last tombstone may have removed it.
    pub(super) fn may_drop_tombstone(&self, timestamp: i64, now_ms: i64) -> bool {
        has_waited(timestamp, self.delete_retention_ms, now_ms)
    }

    /// Returns the empty tail after an offset, if the topic has a size limit.
    pub(super) fn tail_after(&self, offset: i64) -> Option<Tail> {
        if !self.deletes {
            return None;
        }
        let next = offset.saturating_add(1);
        Some(Tail { limit: self.retention_bytes?, compacts: self.compacts, next, ..Tail::default() })
    }
}

fn has_waited(timestamp: i64, delay_ms: i64, now_ms: i64) -> bool {
    delay_ms <= 0 || now_ms.saturating_sub(timestamp) >= delay_ms
}

/// The batches after a record. Retention by size deletes a segment only if `retention.bytes` follow it, so a tail of
/// that size is its evidence, whatever the segments' sizes. Fetching the batches also counts those in an object store.
#[derive(Default)]
pub(super) struct Tail {
    limit: u64,
    compacts: bool,
    /// The offset after the last counted batch.
    next: i64,
    bytes: u64,
    /// The offsets that have no record.
    holes: u64,
    /// The most bytes per record in a batch.
    largest_record: u64,
}

impl Tail {
    pub(super) fn is_large(&self) -> bool {
        self.bytes >= self.limit
    }

    /// Compaction may have shrunk the tail since the deletion, so each hole counts as the largest record.
    pub(super) fn is_large_by_estimate(&self) -> bool {
        self.compacts && self.bytes.saturating_add(self.holes.saturating_mul(self.largest_record)) >= self.limit
    }

    /// Counts the batches at these offsets, until the limit is reached.
    pub(super) async fn read(&mut self, log: &impl Log, offsets: Range<i64>) -> Result<()> {
        if self.is_large() {
            return Ok(());
        }
        scan(log, offsets.start.max(self.next)..offsets.end, &mut |batch| {
            self.add(batch);
            Ok(!self.is_large())
        })
        .await
    }

    fn add(&mut self, batch: &Batch) {
        let header = batch.header();
        if header.base_offset < self.next {
            return;
        }
        let bytes = batch.size() as u64;
        let records = u64::try_from(header.record_count).unwrap_or(0);
        self.bytes = self.bytes.saturating_add(bytes);
        self.holes = self.holes.saturating_add(header.next_offset().abs_diff(self.next).saturating_sub(records));
        self.largest_record = self.largest_record.max(bytes.checked_div(records).unwrap_or(0));
        self.next = header.next_offset();
    }
}
