//! Rejects producers while a queue on the partition is full.

use std::collections::BTreeMap;
use std::io;

use bytestring::ByteString;
use goatq_storage::error::AppendError as LogAppendError;

use crate::{AppendError, Partition};

/// By group, the log end offset at which its queue is full.
pub(super) type Limits = BTreeMap<ByteString, i64>;

/// The cause of a rejected append. It does not name the queue, which the producer may have no right to know.
#[derive(Debug, thiserror::Error)]
#[error(
    "a queue on this partition is full; send the record again later, add workers, or raise queue.max.depth or the \
     topic's retention.bytes"
)]
pub struct QueueFull;

impl Partition {
    /// Sets or removes the log end offset at which a group's queue is full.
    pub fn set_queue_limit(&self, group: &ByteString, end: Option<i64>) {
        let mut limits = self.queue.limits.lock();
        match end {
            Some(end) => limits.insert(group.clone(), end),
            None => limits.remove(group),
        };
    }

    /// A batch that begins below the limit is accepted whole.
    pub(super) fn check_room(&self) -> Result<(), AppendError> {
        match self.queue.limits.lock().values().min() {
            Some(end) if self.log_end_offset() >= *end => Err(LogAppendError::Io(io::Error::other(QueueFull)).into()),
            _ => Ok(()),
        }
    }

    /// Returns how many records of the average size of the newest ones fit into `retention.bytes`. Returns `None`
    /// while the log is within that limit.
    pub fn records_within_retention(&self) -> Option<i64> {
        let topic = self.config();
        if !topic.delete {
            return None;
        }
        let limit = u64::try_from(topic.log.retention_bytes).ok()?;
        let mut spans = self.log().segment_spans();
        spans.last_mut()?.1 += self.log().staged_bytes();
        if !self.is_tiered() && spans.iter().map(|(_, bytes)| bytes).sum::<u64>() < limit {
            return None;
        }
        let newest = &spans[spans.len().saturating_sub(2)..];
        let records = newest.iter().map(|(offsets, _)| offsets.end.abs_diff(offsets.start)).sum();
        let average = newest.iter().map(|(_, bytes)| bytes).sum::<u64>().checked_div(records)?;
        i64::try_from(limit.checked_div(average)?.max(1)).ok()
    }
}
