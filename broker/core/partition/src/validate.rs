//! Validates produced records before they are appended. Pure.
//!
//! The order of checks and the errors match Kafka's: exactly one batch of format v2 (KIP-98, KIP-724), base offset 0,
//! size, CRC, header rules, then the records themselves. Every compressed batch is decompressed as a stream, because
//! its header may be wrong: the broker corrects the maximum timestamp and renumbers offset deltas. The decompressed
//! size is not known in advance, so [`ValidationMode`] limits it on a thread that serves other connections.

pub mod memory;
pub(crate) mod queue;
mod records;

use goatq_config::TopicConfig;
use goatq_config::topic::TopicCompression;
use goatq_protocol::record::{
    Batch, BatchError, BatchErrorKind, Compression, Limits, RecordFault, RecordRef, TimestampType, memory_limit,
};
use goatq_protocol::wire::Records;

use self::records::RecordChecks;

/// Most bytes that a network thread decompresses for one batch.
const INLINE_BYTES: u64 = 4 << 20;
/// Most bytes that a network thread decompresses per byte received, so that many tiny batches cannot occupy it either.
const INLINE_RATIO: u64 = 32;
/// Most memory that a network thread uses to rewrite a batch.
const INLINE_REWRITE_BYTES: usize = 16 << 20;
/// Largest decompressed size of a batch that is rewritten in memory, as a multiple of `max.message.bytes`.
const REWRITE_RATIO: usize = 128;
/// The first Produce version that allows zstd (KIP-110).
const ZSTD_VERSION: i16 = 7;

/// Why records were rejected. Nothing was appended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The kind of failure.
    pub kind: RefusalKind,
    /// The error message for the client.
    pub message: String,
    /// Per-record errors, if any: the index in the batch and a message.
    pub records: Vec<(i32, String)>,
}

/// Kinds of [`Refusal`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalKind {
    /// The CRC or length check failed.
    Corrupt,
    /// The batch or one of its records is invalid.
    Invalid,
    /// A message format before v2.
    Magic,
    /// The codec is unknown or not allowed in this Produce version.
    Compression,
    /// The batch exceeds `max.message.bytes`, or its records together decompress to more
    /// than `max.decompressed.message.bytes`.
    TooLarge,
    /// A timestamp is out of range.
    Timestamp,
    /// The batch is too large to decompress inline; retry with [`ValidationMode::Thorough`].
    TakesLong,
}

/// How much decompression work validation may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidationMode {
    /// A limited amount, because validation runs inline on a network thread.
    InPassing,
    /// Up to the topic's limit, because validation runs on a background thread.
    Thorough,
}

/// A further check of each record, made in the same pass. If a record fails it or is too large to be lent, the batch is
/// refused with [`RefusalKind::TakesLong`], and the caller finds the reason on another thread.
pub type QuickCheck<'a> = &'a mut dyn FnMut(&RecordRef<'_>) -> bool;

/// Asks for memory to rewrite a batch. If it returns false, the batch is refused with [`RefusalKind::TakesLong`].
pub type Reserve = fn(usize) -> bool;

/// The wall time of an append.
#[derive(Debug, Clone, Copy)]
pub struct AppendTime {
    /// The time that the broker writes.
    pub now_ms: i64,
    /// The machine's own time. A record's timestamp may fit either.
    pub unchecked_ms: i64,
}

impl AppendTime {
    /// Returns the time of an append for which both clocks agree.
    pub fn at(now_ms: i64) -> Self {
        Self { now_ms, unchecked_ms: now_ms }
    }
}

/// A batch that may be appended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Accepted {
    /// The batch, modified as the topic config requires.
    pub(crate) batch: Batch,
    /// Whether the batch was recompressed.
    pub(crate) converted: bool,
}

impl Refusal {
    pub(crate) fn new(kind: RefusalKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into(), records: Vec::new() }
    }
}

impl From<BatchError> for Refusal {
    fn from(error: BatchError) -> Self {
        let kind = match error.kind() {
            BatchErrorKind::Corrupt => RefusalKind::Corrupt,
            BatchErrorKind::Invalid => RefusalKind::Invalid,
            BatchErrorKind::UnsupportedMagic => match error {
                BatchError::UnsupportedMagic { magic: 0 | 1 } => RefusalKind::Magic,
                // This magic value never existed, so the data must be corrupt.
                _ => RefusalKind::Corrupt,
            },
            BatchErrorKind::UnsupportedCompression => RefusalKind::Compression,
            BatchErrorKind::TooLarge => RefusalKind::TooLarge,
        };
        match error {
            BatchError::InvalidRecord { index, fault: fault @ RecordFault::NullKey } => {
                Self { kind, message: error.to_string(), records: vec![(index, fault.to_string())] }
            }
            error => Self::new(kind, error.to_string()),
        }
    }
}

/// Extracts the single batch from a partition's data in a Produce request of `version`.
///
/// # Errors
/// Returns [`Refusal`] for zero or multiple batches, an old message format, or a codec that the version does not allow.
pub fn single_batch(records: Option<Records>, version: i16) -> Result<Batch, Refusal> {
    let mut bytes = records.unwrap_or_default().into_bytes();
    let batch = match Batch::read(&mut bytes) {
        Ok(batch) => batch,
        Err(BatchError::Truncated { .. }) => {
            let message =
                format!("Produce requests with version {version} must have at least one record batch per partition");
            return Err(Refusal::new(RefusalKind::Invalid, message));
        }
        Err(error) => return Err(error.into()),
    };
    if batch.header().compression()? == Compression::Zstd && version < ZSTD_VERSION {
        let message = format!("Produce requests with version {version} are not allowed to use ZStandard compression");
        return Err(Refusal::new(RefusalKind::Compression, message));
    }
    // As in Kafka, a truncated tail does not count as a second batch.
    if !matches!(Batch::read(&mut bytes), Err(BatchError::Truncated { .. })) {
        let message = format!(
            "Produce requests with version {version} are only allowed to contain exactly one record batch per partition"
        );
        return Err(Refusal::new(RefusalKind::Invalid, message));
    }
    Ok(batch)
}

/// Validates a produced batch and applies the topic's timestamp type and codec. `now_ms` is wall time.
///
/// # Errors
/// Returns [`Refusal`] if the batch is rejected.
#[cfg(test)]
pub(crate) fn validate(
    batch: Batch,
    config: &TopicConfig,
    mode: ValidationMode,
    now_ms: i64,
) -> Result<Accepted, Refusal> {
    validate_with(batch, config, mode, AppendTime::at(now_ms), None, |_| true)
}

pub(crate) fn validate_with(
    mut batch: Batch,
    config: &TopicConfig,
    mode: ValidationMode,
    time: AppendTime,
    quick_check: Option<QuickCheck<'_>>,
    reserve: Reserve,
) -> Result<Accepted, Refusal> {
    if batch.header().base_offset != 0 {
        let message =
            format!("The baseOffset of the record batch should be 0, but it is {}", batch.header().base_offset);
        return Err(Refusal::new(RefusalKind::Invalid, message));
    }
    check_size(&batch, config)?;
    batch.verify_crc()?;
    batch.header().check_produced()?;
    let codec = batch.header().compression()?;
    if codec == Compression::Lz4 {
        check_lz4_frame(batch.body())?;
    }
    let claims_append_time = batch.header().timestamp_type() == TimestampType::LogAppendTime;
    if claims_append_time && !config.log_append_time {
        // Kafka clears the flag, after which the records' own timestamps count.
        batch.set_max_timestamp(batch.header().max_timestamp);
    }
    let checks = RecordChecks::new(config, claims_append_time && config.log_append_time, time);
    let (records, size) = inspect(&batch, config, mode, checks, quick_check)?;
    let target = target_codec(config, codec);
    let converted = target.is_some() || !records.consecutive;
    if converted {
        let (codec, level) = target.map_or((codec, None), |(codec, level)| (codec, Some(level)));
        let max_decompressed_bytes =
            config.max_message_bytes.saturating_mul(REWRITE_RATIO).min(memory_limit(config.max_message_bytes)) as u64;
        let held =
            if batch.header().compression()? == Compression::None { size } else { size.min(max_decompressed_bytes) };
        let bytes = memory::rewrite_bytes(held as usize, codec, level);
        if (mode == ValidationMode::InPassing && bytes > INLINE_REWRITE_BYTES) || !reserve(bytes) {
            return Err(Refusal::new(RefusalKind::TakesLong, "Rewriting the batch needs more memory."));
        }
        batch = batch.rewrite(codec, level, Limits { max_decompressed_bytes })?;
        check_size(&batch, config)?;
    }
    if config.log_append_time {
        batch.set_log_append_time(time.now_ms);
    } else if records.max_timestamp != batch.header().max_timestamp {
        batch.set_max_timestamp(records.max_timestamp);
    }
    Ok(Accepted { batch, converted })
}

/// Runs the checks on every record. Also returns the decompressed size.
fn inspect(
    batch: &Batch,
    config: &TopicConfig,
    mode: ValidationMode,
    mut checks: RecordChecks,
    quick_check: Option<QuickCheck<'_>>,
) -> Result<(RecordChecks, u64), Refusal> {
    // The cleaner holds a batch in memory, and could not compact a log with a larger one.
    let cleaner_limit = if config.compact { memory_limit(config.max_message_bytes) } else { usize::MAX };
    let topic_limit = config.max_decompressed_message_bytes.min(cleaner_limit) as u64;
    let max_decompressed_bytes = match mode {
        ValidationMode::InPassing => topic_limit.min(INLINE_BYTES).min(batch.size() as u64 * INLINE_RATIO),
        ValidationMode::Thorough => topic_limit,
    };
    let limits = Limits { max_decompressed_bytes };
    let mut passes = true;
    let scanned = match quick_check {
        None => batch.scan_records(limits, |summary| checks.check(summary)),
        Some(check) => batch.scan_and_lend(limits, |summary, record| {
            checks.check(summary);
            passes = passes && record.is_some_and(|record| check(&record));
        }),
    };
    match scanned {
        Ok(size) if passes => Ok((checks.finish()?, size)),
        Ok(_) => checks.finish().and(Err(Refusal::new(RefusalKind::TakesLong, "A record needs a full check."))),
        Err(error @ BatchError::TooLarge { limit }) if limit < topic_limit => {
            Err(Refusal::new(RefusalKind::TakesLong, error.to_string()))
        }
        // Kafka applies the limit to each record. A batch of several stays "too large", so the producer can split it.
        Err(BatchError::TooLarge { limit })
            if limit == config.max_decompressed_message_bytes as u64 && batch.header().record_count == 1 =>
        {
            let message = format!("The decompressed record exceeds max.decompressed.message.bytes, which is {limit}.");
            Err(Refusal::new(RefusalKind::Invalid, message))
        }
        Err(error) => Err(error.into()),
    }
}

/// Rejects LZ4 frames with linked blocks, which liblz4 decodes but Java consumers cannot.
fn check_lz4_frame(frame: &[u8]) -> Result<(), Refusal> {
    const INDEPENDENT_BLOCKS: u8 = 0x20;
    match frame {
        [0x04, 0x22, 0x4d, 0x18, flags, ..] if flags & INDEPENDENT_BLOCKS == 0 => Err(Refusal::new(
            RefusalKind::Invalid,
            "The LZ4 frame has linked blocks; compress with independent blocks.",
        )),
        _ => Ok(()),
    }
}

fn check_size(batch: &Batch, config: &TopicConfig) -> Result<(), Refusal> {
    if batch.size() <= config.max_message_bytes {
        return Ok(());
    }
    let message = format!(
        "The record batch size in the append is {} bytes which exceeds the maximum configured value of {}.",
        batch.size(),
        config.max_message_bytes
    );
    Err(Refusal::new(RefusalKind::TooLarge, message))
}

/// Returns the codec and level to recompress with, if the topic requires a codec other than `codec`.
fn target_codec(config: &TopicConfig, codec: Compression) -> Option<(Compression, i32)> {
    let TopicCompression::Fixed { codec: required, level } = config.compression else { return None };
    let required = u8::try_from(required).ok().and_then(|required| Compression::from_codec(required).ok())?;
    (required != codec).then_some((required, level))
}

#[cfg(test)]
mod tests;
