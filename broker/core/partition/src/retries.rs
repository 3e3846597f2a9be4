//! Tells the retry of a stored batch from new records under its sequence numbers.
//!
//! KafkaJS uses the sequence numbers of a failed request again, and librdkafka those of the batches that an abort has
//! dropped, although the log may have them. The log finds a duplicate by those numbers alone, so it would acknowledge
//! and drop the new records. The partition therefore compares keys, values and headers. Clients may compress and
//! timestamp each attempt anew.
//!
//! | The stored batch is | Same records | Other records |
//! |---|---|---|
//! | Not transactional | A retry | Stored |
//! | In the open transaction | A retry | Refused: one of the two must not commit |
//! | In an ended transaction | Refused: it may be a late retry | Stored |
//!
//! Only the numbers of a producer's last batch are stored again, so the next expected sequence never moves back. The
//! checks need only the log and its producer state, so they hold after a restart or a leader change.

use std::io;

use goatq_protocol::record::{Batch, BatchHeader, Limits, RecordView, add_sequence};
use goatq_storage::error::{AppendError as LogAppendError, ReadError};
use goatq_storage::log::ViewError;

use crate::validate::memory::{codec_bytes, largest_record};
use crate::validate::{Refusal, RefusalKind, Reserve, ValidationMode};
use crate::{AppendError, Appended, Partition};

/// A batch has the sequence numbers of stored records, and is not their retry.
#[derive(Debug, thiserror::Error)]
#[error(
    "producer {producer_id} has already used sequence {sequence} for other records or in an earlier transaction; abort \
     any open transaction, and send the records in a new producer epoch"
)]
pub struct ReusedSequence {
    producer_id: i64,
    sequence: i32,
}

/// What a batch with the sequence numbers of a stored one has turned out to be.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Duplicate {
    Retry,
    NewRecords,
}

fn reused(header: &BatchHeader) -> AppendError {
    io_error(ReusedSequence { producer_id: header.producer_id, sequence: header.base_sequence })
}

fn io_error(cause: impl std::error::Error + Send + Sync + 'static) -> AppendError {
    LogAppendError::Io(io::Error::other(cause)).into()
}

fn needs_offload() -> AppendError {
    Refusal::new(RefusalKind::TakesLong, "The batch must be compared with a stored one.").into()
}

impl Partition {
    /// Returns whether the producer has already used the batch's first sequence number. Sequences wrap, so the half of
    /// them that ends at its last one counts as used.
    pub(crate) fn is_sequence_used(&self, header: &BatchHeader) -> bool {
        self.log().producer(header.producer_id).is_some_and(|known| {
            known.producer_epoch == header.producer_epoch
                && known.last_sequence >= 0
                && header.base_sequence >= 0
                && add_sequence(known.last_sequence, -header.base_sequence) < i32::MAX / 2
        })
    }

    /// Reports a transaction's batch that overlaps stored ones as a reuse. librdkafka treats a sequence error as fatal.
    pub(crate) fn classify_sequence_error(&self, header: &BatchHeader, error: AppendError) -> AppendError {
        let is_out_of_order = matches!(error, AppendError::Log(LogAppendError::OutOfOrderSequence { .. }));
        if is_out_of_order && header.is_transactional() && self.is_sequence_used(header) {
            reused(header)
        } else {
            error
        }
    }

    /// Returns whether `original` is the last batch of the header's producer.
    pub(crate) fn is_last_batch(&self, header: &BatchHeader, original: &Appended) -> bool {
        self.log().last_batch_offset(header.producer_id) == Some(original.base_offset)
    }

    /// Checks a batch that the log has reported as a duplicate of `original`.
    pub(crate) fn classify_duplicate(
        &self,
        batch: &Batch,
        original: &Appended,
        mode: ValidationMode,
        reserve: Reserve,
    ) -> Result<Duplicate, AppendError> {
        let header = batch.header();
        let txn_start = self.log().producer(header.producer_id).map_or(-1, |known| known.current_txn_start_offset);
        let is_open = (0..=original.base_offset).contains(&txn_start);
        match self.matches_stored(batch, original, mode, reserve)? {
            true if is_open || !header.is_transactional() => Ok(Duplicate::Retry),
            false if !is_open && self.is_last_batch(header, original) => Ok(Duplicate::NewRecords),
            _ => Err(self.refuse_reuse(header, original)),
        }
    }

    fn refuse_reuse(&self, header: &BatchHeader, original: &Appended) -> AppendError {
        // In a later leader epoch, the offset may hold another batch.
        if self.leads_in(original.leader_epoch) { reused(header) } else { AppendError::NotLeader }
    }

    /// Compares the records that the log still has. Retention, compaction and a queue's deduplication remove some.
    fn matches_stored(
        &self,
        batch: &Batch,
        original: &Appended,
        mode: ValidationMode,
        reserve: Reserve,
    ) -> Result<bool, AppendError> {
        let is_inline = mode == ValidationMode::InPassing;
        let read = match self.log().read(original.base_offset, 1, original.last_offset + 1, true) {
            Ok(slice) if is_inline && slice.in_memory().is_none() => return Err(needs_offload()),
            slice => slice.map_err(ViewError::from).and_then(|slice| slice.batches_now()),
        };
        let batches = match read {
            Ok(batches) => batches,
            Err(ViewError::LogChanged) => return self.matches_stored(batch, original, mode, reserve),
            Err(ViewError::Failed(ReadError::OutOfRange { .. })) => return Ok(true),
            Err(error) => return Err(io_error(error)),
        };
        let Some(span) = batches.spans().next() else { return Ok(true) };
        let stored = batches.batch(&span).map_err(io_error)?;
        if stored.header().base_offset != original.base_offset {
            return Ok(true);
        }
        if stored.header().is_transactional() != batch.header().is_transactional() {
            return Err(self.refuse_reuse(batch.header(), original));
        }
        if stored.body() == batch.body() {
            return Ok(true);
        }
        let can_decode =
            |batch: &Batch| reserve(codec_bytes(batch)) && reserve(largest_record(batch, Limits::default()));
        if is_inline || !can_decode(&stored) || !can_decode(batch) {
            return Err(needs_offload());
        }
        // An emptied batch has nothing to compare, but deduplication would empty its retry too.
        if stored.header().record_count == 0 && !batch.header().is_transactional() {
            return Ok(!(self.is_last_batch(batch.header(), original) && self.survives_deduplication(batch)?));
        }
        let mut sent = self.decode(batch).map_while(Result::ok);
        for record in self.decode(&stored) {
            let record = record.map_err(io_error)?;
            if !sent.find(|sent| sent.sequence == record.sequence).is_some_and(|sent| has_same_content(&sent, &record))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

fn has_same_content(one: &RecordView, other: &RecordView) -> bool {
    one.key == other.key && one.value == other.value && one.headers().eq(other.headers())
}
