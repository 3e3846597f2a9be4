//! What the scheduler knows about a record.

use std::hash::{DefaultHasher, Hasher};
use std::num::NonZeroU64;

use bytes::{Buf, BufMut, TryGetError};
use goatq_config::queue::headers::attributes;
use goatq_protocol::record::{BATCH_HEADER_LEN, RecordView};

use super::QueueRules;

/// Upper bounds on the encoded lengths and deltas of a record, and of one header.
const RECORD_OVERHEAD: usize = 36;
const HEADER_OVERHEAD: usize = 10;

/// A record's scheduling attributes. They follow from the log, the rules and the ledger, so they are never durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) offset: i64,
    pub(super) timestamp_ms: i64,
    /// The end of the delay or backoff, or `i64::MIN`.
    pub(super) due_ms: i64,
    /// `i64::MAX` if the record never expires.
    pub(super) expires_ms: i64,
    /// A hash of the key, if the record is ordered by it. Keys that collide share one order.
    pub(super) key: Option<NonZeroU64>,
    /// A hash of the tenant's name.
    pub(super) tenant: u64,
    /// The most bytes that the record adds to a response.
    pub(super) size: u32,
    pub(super) priority: u8,
    /// Whether the group's filter rejects the record.
    pub(super) is_filtered: bool,
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

impl Entry {
    pub(super) const ENCODED_LEN: usize = 53;

    /// `skips` decides about a record that names its only group.
    pub(crate) fn of(record: &RecordView, skips: impl Fn(&[u8]) -> bool, rules: &QueueRules) -> Self {
        let headers = record.headers();
        let found = attributes(headers.clone(), record.timestamp, rules.topic.as_ref(), skips, &rules.group);
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers_len: usize = headers.map(|(name, value)| HEADER_OVERHEAD + name.len() + len(value)).sum();
        let key = record.key.as_deref();
        let size = BATCH_HEADER_LEN + RECORD_OVERHEAD + len(key) + len(record.value.as_deref()) + headers_len;
        Self {
            offset: record.offset,
            timestamp_ms: record.timestamp,
            due_ms: found.due_ms.unwrap_or(i64::MIN),
            expires_ms: found.expires_ms.unwrap_or(i64::MAX),
            key: key.filter(|_| rules.group.key_order).map(|key| NonZeroU64::MIN | hash(key)),
            tenant: found.tenant.map_or(0, hash),
            size: u32::try_from(size).unwrap_or(u32::MAX),
            priority: found.priority,
            is_filtered: found.filtered,
        }
    }

    /// Returns whether the queue would filter the record, or expire it at once.
    pub(crate) fn is_unwanted(&self, now_ms: i64) -> bool {
        self.is_filtered || self.expires_ms <= now_ms
    }

    /// Returns when a waiting record next needs attention.
    pub(super) fn wake_ms(&self) -> i64 {
        self.due_ms.min(self.expires_ms)
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        [self.offset, self.timestamp_ms, self.due_ms, self.expires_ms].into_iter().for_each(|field| out.put_i64(field));
        out.put_u64(self.key.map_or(0, NonZeroU64::get));
        out.put_u64(self.tenant);
        out.put_u32(self.size);
        out.put_u8(self.priority);
    }

    pub(super) fn decode(mut data: &[u8]) -> Result<Self, TryGetError> {
        Ok(Self {
            offset: data.try_get_i64()?,
            timestamp_ms: data.try_get_i64()?,
            due_ms: data.try_get_i64()?,
            expires_ms: data.try_get_i64()?,
            key: NonZeroU64::new(data.try_get_u64()?),
            tenant: data.try_get_u64()?,
            size: data.try_get_u32()?,
            priority: data.try_get_u8()?,
            is_filtered: false,
        })
    }
}
