//! Checks the queue headers of a produced batch, and removes records from it.

use goatq_config::TopicConfig;
use goatq_config::queue::TopicQueue;
use goatq_config::queue::headers::{DLQ_OFFSET, QueueHeaders, last, misspelled};
use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, BuildError, Limits, RecordViews};

use super::records::MAX_RECORD_ERRORS;
use super::{Refusal, RefusalKind};

/// The broker decodes a queue's records in memory, so a batch may decompress to this or to `max.message.bytes`.
const MAX_DECODED_BYTES: usize = 16 << 20;

/// Refuses a validated batch that has a malformed queue header. Passes each message id and its offset delta to `found`.
pub(crate) fn check_headers(
    batch: &Batch,
    topic: &TopicConfig,
    queue: &TopicQueue,
    mut found: impl FnMut(i64, &[u8]),
) -> Result<(), Refusal> {
    let limits = Limits { max_decompressed_bytes: topic.max_message_bytes.max(MAX_DECODED_BYTES) as u64 };
    let mut errors = Vec::new();
    for (index, record) in (0..).zip(batch.views(limits, topic.max_message_bytes.max(MAX_DECODED_BYTES))) {
        let record = record?;
        let parsed = QueueHeaders::parse(record.headers(), record.timestamp);
        let unknown = queue.strict_headers.then(|| record.headers().find_map(|(name, _)| misspelled(name))).flatten();
        // The headers that a dead letter has copied have no effect.
        if let Some(unknown) = unknown
            && last(record.headers(), DLQ_OFFSET).is_none()
        {
            errors.push((index, unknown));
        } else if let Some(malformed) = parsed.malformed {
            errors.push((index, malformed.to_string()));
        } else if record.timestamp < 0 && (queue.delay_ms > 0 || queue.ttl_ms.is_some()) {
            errors.push((index, "The record has no timestamp, which the topic's delay and expiry need.".to_owned()));
        } else if let Some(id) = parsed.message_id
            && queue.deduplication_window_ms > 0
        {
            found(record.offset, id);
        }
        if errors.len() == MAX_RECORD_ERRORS {
            break;
        }
    }
    let Some((_, message)) = errors.first().cloned() else { return Ok(()) };
    Err(Refusal { kind: RefusalKind::Invalid, message, records: errors })
}

/// Returns the batch without the records at these ascending offsets. It keeps its range of offsets.
pub(crate) fn without(batch: &Batch, offsets: &[i64], records: RecordViews) -> Result<Batch, Refusal> {
    if usize::try_from(batch.header().record_count) == Ok(offsets.len()) {
        return Ok(batch.emptied());
    }
    let invalid = |error: BuildError| Refusal::new(RefusalKind::Invalid, error.to_string());
    let mut builder = BatchBuilder::new(BatchOptions::like(batch.header())?);
    for record in records {
        let record = record?;
        if offsets.binary_search(&record.offset).is_err() {
            builder.push_view(&record).map_err(invalid)?;
        }
    }
    builder.build_batch().map_err(invalid)
}
