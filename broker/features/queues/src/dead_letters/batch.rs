//! Builds a batch of dead letters with Kafka's context headers.

use std::sync::Arc;

use bytes::Bytes;
use goatq_config::queue::headers::{
    self, DLQ_DELIVERY_COUNT, DLQ_EARLIER_RECEIVES, DLQ_GROUP, DLQ_MESSAGE, DLQ_OFFSET, DLQ_PARTITION, DLQ_SENT,
    DLQ_TOPIC, SQS_MESSAGE_ID,
};
use goatq_partition::Partition;
use goatq_protocol::record::{BatchBuilder, BatchOptions, BuildError, NewRecord, RecordHeader, RecordView, split};
use goatq_rpc::queue_messages::EXIT_HEADER;

use super::{Cause, DeadLetter};

/// The largest batch of several letters, whatever the topic allows.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// Upper bounds on the lengths and deltas that the encoding adds.
const RECORD_OVERHEAD: usize = 28;
const HEADER_OVERHEAD: usize = 10;

/// A batch that takes letters in order until it is full.
pub(super) struct LetterBatch {
    group: String,
    source: Arc<Partition>,
    /// Shortened to the letters in the builder once the batch is full.
    letters: Vec<DeadLetter>,
    builder: BatchBuilder,
    max_bytes: usize,
    now_ms: i64,
}

impl LetterBatch {
    pub(super) fn new(
        group: &str,
        source: &Arc<Partition>,
        letters: &[DeadLetter],
        max_bytes: usize,
        now_ms: i64,
    ) -> Self {
        let builder = BatchBuilder::new(BatchOptions::default());
        Self { group: group.to_owned(), source: source.clone(), letters: letters.to_vec(), builder, max_bytes, now_ms }
    }

    /// Returns the source offset of the next letter, or `None` if the batch is complete.
    pub(super) fn next_offset(&self) -> Option<i64> {
        self.letters.get(self.builder.record_count()).map(|letter| letter.offset)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.builder.is_empty()
    }

    /// Leaves the remaining letters to a later batch.
    pub(super) fn close(&mut self) {
        self.letters.truncate(self.builder.record_count());
    }

    /// Adds the letters of the records in `batches`.
    pub(super) fn add_copies(&mut self, batches: &Bytes) -> Result<(), BuildError> {
        for batch in split(batches).flatten() {
            if self.next_offset().is_none_or(|next| next > batch.header().last_offset()) {
                continue;
            }
            for record in self.source.decode(&batch).flatten() {
                self.add_missing(record.offset)?;
                if self.next_offset() == Some(record.offset) {
                    self.add(Some(record))?;
                }
            }
            self.add_missing(batch.header().next_offset())?;
        }
        Ok(())
    }

    /// Adds the letters below `end` without their records.
    pub(super) fn add_missing(&mut self, end: i64) -> Result<(), BuildError> {
        while self.next_offset().is_some_and(|next| next < end) {
            self.add(None)?;
        }
        Ok(())
    }

    /// Adds the remaining letters that fit, and returns the number of letters and the batch.
    pub(super) fn finish(mut self) -> Result<(usize, Bytes), BuildError> {
        self.add_missing(i64::MAX)?;
        Ok((self.letters.len(), self.builder.build()?))
    }

    fn add(&mut self, record: Option<RecordView>) -> Result<(), BuildError> {
        let letter = self.letters[self.builder.record_count()];
        let is_copy = record.is_some();
        let (key, value) = record.as_ref().map_or((None, None), |it| (it.key.as_deref(), it.value.as_deref()));
        let exit =
            letter.exit.map(|exit| RecordHeader { key: EXIT_HEADER.into(), value: Some(exit.to_string().into()) });
        let context = self.context(letter).into_iter().chain(exit);
        let context = Vec::from_iter(context.chain(record.iter().flat_map(sqs_headers)));
        // The exit of an earlier queue's command is not this letter's.
        let copied = record.iter().flat_map(RecordView::headers).filter(|(name, _)| *name != EXIT_HEADER.as_bytes());
        let copied = copied.filter(|(name, _)| context.iter().all(|own| own.key != name));
        let headers = copied.chain(context.iter().map(|own| (&own.key[..], own.value.as_deref())));
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let header_bytes: usize = headers.clone().map(|(name, value)| HEADER_OVERHEAD + name.len() + len(value)).sum();
        let size = self.builder.size() + RECORD_OVERHEAD + len(key) + len(value) + header_bytes;
        if !self.builder.is_empty() && size > self.max_bytes.min(MAX_BATCH_BYTES) {
            self.close();
            return Ok(());
        }
        if is_copy && size > self.max_bytes {
            tracing::warn!(group = self.group, partition = ?self.source, offset = letter.offset, size, limit = self.max_bytes,
                "writing a dead letter without its record, which exceeds the dead-letter topic's max.message.bytes");
            return self.add(None);
        }
        // The size check has bounded the number of headers.
        let copy = Bytes::copy_from_slice;
        let headers: Vec<_> =
            headers.map(|(name, value)| RecordHeader { key: copy(name), value: value.map(copy) }).collect();
        self.builder.push(NewRecord { timestamp: self.now_ms, key, value, headers: &headers })
    }

    fn context(&self, letter: DeadLetter) -> [RecordHeader; 6] {
        // The first two are Kafka's, and tools match on them.
        let message = match letter.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
            Cause::Expired => "Record expired.",
            Cause::Overflow => "The queue was full.",
        };
        [
            (DLQ_TOPIC, self.source.topic().to_owned()),
            (DLQ_PARTITION, self.source.index().to_string()),
            (DLQ_OFFSET, letter.offset.to_string()),
            (DLQ_GROUP, self.group.clone()),
            (DLQ_DELIVERY_COUNT, letter.deliveries.to_string()),
            (DLQ_MESSAGE, message.to_owned()),
        ]
        .map(|(key, value)| RecordHeader { key: key.into(), value: Some(value.into()) })
    }
}

/// Keeps the time of an SQS message that becomes a dead letter, and its receive count if it already is one.
fn sqs_headers(record: &RecordView) -> Vec<RecordHeader> {
    let has = |name| headers::last(record.headers(), name).is_some();
    if !has(SQS_MESSAGE_ID) {
        return Vec::new();
    }
    let sent = (!has(DLQ_SENT)).then_some((DLQ_SENT, record.timestamp));
    let receives = headers::earlier_receives(record.headers()).map(|count| (DLQ_EARLIER_RECEIVES, count));
    let header =
        |(key, value): (&'static str, i64)| RecordHeader { key: key.into(), value: Some(value.to_string().into()) };
    sent.into_iter().chain(receives).map(header).collect()
}
