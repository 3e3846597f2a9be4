use super::{Batch, BatchError, HeaderFault, RecordFault};

/// Limits for decompressing a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// The maximum decompressed size of the records (`max.decompressed.message.bytes`, Kafka 4.4). Does not apply to
    /// uncompressed batches.
    pub max_decompressed_bytes: u64,
}

impl Default for Limits {
    /// Kafka's default: 2,147,483,639 bytes.
    fn default() -> Self {
        Self { max_decompressed_bytes: 2_147_483_639 }
    }
}

/// Returns the most decompressed bytes of one batch to hold in memory: 128 MiB, or four times `max_message_bytes`.
pub fn memory_limit(max_message_bytes: usize) -> usize {
    max_message_bytes.saturating_mul(4).max(128 << 20)
}

/// Additional rules for [`Batch::validate_records`]. The format itself requires that records parse to the last byte,
/// that their count matches the header, and that offset deltas are 0, 1, 2, … up to the last offset delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Validation {
    /// Decompression limits.
    pub limits: Limits,
    /// Whether to reject records without a key (for compacted topics).
    pub require_keys: bool,
}

/// Statistics collected while validating a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordStats {
    /// The largest record timestamp in milliseconds, or the log append time. The producer's header may disagree: see
    /// [`Batch::set_max_timestamp`].
    pub max_timestamp: i64,
    /// The smallest record timestamp, or the log append time.
    pub min_timestamp: i64,
    /// The offset delta of the first record with the largest timestamp.
    pub(crate) max_timestamp_delta: i32,
    /// The decompressed size of the records in bytes.
    pub decompressed_bytes: u64,
}

pub(super) fn validate(batch: &Batch, rules: Validation) -> Result<RecordStats, BatchError> {
    let header = batch.header();
    header.check_record_count()?;
    if header.last_offset_delta.checked_add(1) != Some(header.record_count) {
        return Err(BatchError::InvalidHeader(HeaderFault::LastOffsetDelta));
    }
    let mut min_timestamp = i64::MAX;
    let mut max_timestamp = i64::MIN;
    let mut max_timestamp_delta = 0;
    let mut invalid = None;
    let scanned = batch.scan_records(rules.limits, |record| {
        if record.offset_delta != record.index {
            invalid.get_or_insert((record.index, RecordFault::OffsetDelta));
        } else if rules.require_keys && !record.has_key {
            invalid.get_or_insert((record.index, RecordFault::NullKey));
        }
        min_timestamp = min_timestamp.min(record.timestamp);
        if record.timestamp > max_timestamp {
            (max_timestamp, max_timestamp_delta) = (record.timestamp, record.index);
        }
    });
    match invalid {
        Some((index, fault)) => Err(BatchError::record(index, fault)),
        None => Ok(RecordStats { max_timestamp, min_timestamp, max_timestamp_delta, decompressed_bytes: scanned? }),
    }
}
