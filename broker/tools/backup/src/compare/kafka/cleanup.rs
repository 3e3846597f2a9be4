//! What the copy's retention and compaction can have removed. Any other record that it lacks is lost.

use std::ops::Range;

use goatq_admin::Result;
use goatq_admin::configs::value_of;
use goatq_protocol::record::Batch;

use super::snapshot::Topic;
use crate::compare::log::{Log, scan};

/// A topic's configs that remove records. The default removes none.
#[derive(Clone, Copy, Default)]
pub(super) struct Cleanup {
    pub(super) deletes: bool,
    pub(super) retention_ms: Option<i64>,
    pub(super) retention_bytes: Option<u64>,
    pub(super) compacts: bool,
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
            delete_retention_ms: number("delete.retention.ms").unwrap_or(0),
        }
    }

    /// The age of a record without a timestamp is unknown.
    pub(super) fn has_expired(&self, timestamp: i64, now_ms: i64) -> bool {
        self.deletes && timestamp >= 0 && self.retention_ms.is_some_and(|limit| now_ms - timestamp >= limit)
    }

    /// Returns the empty tail after an offset, if the topic has a size limit.
    pub(super) fn tail_after(&self, offset: i64) -> Option<Tail> {
        if !self.deletes {
            return None;
        }
        let next = offset.saturating_add(1);
        Some(Tail { limit: self.retention_bytes?, next, bytes: 0 })
    }
}

/// The batches after a record. Retention by size deletes a segment only if `retention.bytes` follow it, so a tail of
/// that size is its evidence, whatever the segments' sizes. Fetching the batches also counts those in an object store.
#[derive(Clone, Copy)]
pub(super) struct Tail {
    limit: u64,
    /// The offset after the last counted batch.
    next: i64,
    bytes: u64,
}

impl Tail {
    pub(super) fn is_large(&self) -> bool {
        self.bytes >= self.limit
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
        self.bytes = self.bytes.saturating_add(batch.size() as u64);
        self.next = header.next_offset();
    }
}
