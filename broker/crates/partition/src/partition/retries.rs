//! Tells the retry of a stored batch from new records under its sequence numbers.
//!
//! When librdkafka aborts a transaction, it drops the batches that wait for a retry and uses their sequence numbers
//! again, although the log may have them. The log finds a duplicate by those numbers alone, so the next transaction
//! would commit without its records. A duplicate therefore counts as a retry only if:
//!
//! 1. The stored batch is in the producer's open transaction, if it uses transactions.
//! 2. The stored records have the same keys, values and headers. Clients may compress and timestamp each attempt anew.
//!
//! Both checks need only the log and its producer state, so they hold after a restart or a leader change.

use std::io;

use goatq_protocol::record::{Batch, BatchHeader, Limits, RecordView, add_sequence};
use goatq_storage::error::{AppendError as LogAppendError, ReadError};

use super::validate::memory::{codec_bytes, largest_record};
use super::validate::{Refusal, RefusalKind, Reserve, ValidationMode};
use super::{AppendError, Appended, Partition};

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
    pub(super) fn is_sequence_used(&self, header: &BatchHeader) -> bool {
        self.log().producer(header.producer_id).is_some_and(|known| {
            known.producer_epoch == header.producer_epoch
                && known.last_sequence >= 0
                && header.base_sequence >= 0
                && add_sequence(known.last_sequence, -header.base_sequence) < i32::MAX / 2
        })
    }

    /// Reports a transaction's batch that overlaps stored ones as a reuse. librdkafka treats a sequence error as fatal.
    pub(super) fn classify_sequence_error(&self, header: &BatchHeader, error: AppendError) -> AppendError {
        let is_out_of_order = matches!(error, AppendError::Log(LogAppendError::OutOfOrderSequence { .. }));
        if is_out_of_order && header.is_transactional() && self.is_sequence_used(header) {
            reused(header)
        } else {
            error
        }
    }

    /// Checks a batch that the log has reported as a duplicate of `original`.
    pub(super) fn check_retry(
        &self,
        batch: &Batch,
        original: &Appended,
        mode: ValidationMode,
        reserve: Reserve,
    ) -> Result<(), AppendError> {
        let header = batch.header();
        let txn_start = self.log().producer(header.producer_id).map_or(-1, |known| known.current_txn_start_offset);
        let has_ended = header.is_transactional() && !(0..=original.base_offset).contains(&txn_start);
        if !has_ended && self.matches_stored(batch, original, mode, reserve)? {
            return Ok(());
        }
        // In a later leader epoch, the offset may hold another batch.
        Err(if self.leads_in(original.leader_epoch) { reused(header) } else { AppendError::NotLeader })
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
        let chunks = match self.log().read(original.base_offset, 1, original.last_offset + 1, true) {
            Ok(slice) if is_inline && slice.in_memory().is_none() => return Err(needs_offload()),
            slice => slice.and_then(|slice| slice.load_now()),
        };
        let bytes = match chunks {
            Ok(chunks) => chunks.concat(),
            Err(ReadError::OutOfRange { .. }) => Vec::new(),
            Err(error) => return Err(io_error(error)),
        };
        if bytes.is_empty() {
            return Ok(true);
        }
        let stored = Batch::read(&mut bytes.into()).map_err(io_error)?;
        if stored.header().base_offset != original.base_offset {
            return Ok(true);
        }
        if stored.header().is_transactional() != batch.header().is_transactional() {
            return Ok(false);
        }
        if stored.body() == batch.body() {
            return Ok(true);
        }
        let can_decode =
            |batch: &Batch| reserve(codec_bytes(batch)) && reserve(largest_record(batch, Limits::default()));
        if is_inline || !can_decode(&stored) || !can_decode(batch) {
            return Err(needs_offload());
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
