//! Packs coordinator records into record batches.

use std::fmt::Display;

use bytes::Bytes;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_storage::transaction::ProducerEpoch;

use super::log::WriteError;
use super::machine::EncodedRecord;

/// Upper bound on a record's size beyond its key and value: five lengths and deltas.
const RECORD_OVERHEAD: usize = 48;
/// Size of the batch header.
const BATCH_OVERHEAD: usize = 61;
/// The size at which divisible records start a new batch: Kafka's default of `max.message.bytes`.
const SPLIT_BYTES: usize = 1_048_588;

/// Takes the records of the next batch: all of them or, if `divisible`, those that stay within `max_bytes`.
/// It encodes little more than fits, because every record repeats an id of up to 32 KiB.
pub(super) fn encode_next<E: Display>(
    records: impl Iterator<Item = Result<EncodedRecord, E>>,
    divisible: bool,
    max_bytes: usize,
) -> Result<Vec<EncodedRecord>, WriteError> {
    let mut part = Vec::new();
    let mut payload = 0;
    let split_at = max_bytes.min(SPLIT_BYTES);
    for record in records {
        let record = record.map_err(|error| {
            tracing::warn!(%error, "failed to encode coordinator record; rejecting the write");
            WriteError::TooLarge
        })?;
        payload += record.key.len() + record.value.as_ref().map_or(0, Bytes::len);
        if divisible && !part.is_empty() && BATCH_OVERHEAD + payload + (part.len() + 1) * RECORD_OVERHEAD > split_at {
            break;
        }
        if payload > max_bytes {
            return Err(WriteError::TooLarge);
        }
        part.push(record);
    }
    Ok(part)
}

/// Builds one batch, optionally transactional. Returns `None` if the records do not fit.
pub(super) fn build(records: &[EncodedRecord], transaction: Option<ProducerEpoch>, now_ms: i64) -> Option<Bytes> {
    let options = match transaction {
        Some(ProducerEpoch { id, epoch }) => {
            BatchOptions { producer_id: id, producer_epoch: epoch, transactional: true, ..BatchOptions::default() }
        }
        None => BatchOptions::default(),
    };
    let mut builder = BatchBuilder::new(options);
    for record in records {
        let key = Some(&record.key[..]);
        let value = record.value.as_deref();
        builder.push(NewRecord { timestamp: now_ms, key, value, headers: &[] }).ok()?;
    }
    builder.build().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the next batch of records with keys of these lengths.
    fn next(lens: impl IntoIterator<Item = usize>, divisible: bool, max_bytes: usize) -> Option<Vec<EncodedRecord>> {
        let record = |len| Ok::<_, String>(EncodedRecord { key: Bytes::from(vec![0; len]), value: None });
        encode_next(lens.into_iter().map(record), divisible, max_bytes).ok()
    }

    #[test]
    fn splits_only_divisible_records() {
        let count = |divisible| next([100, 100, 100], divisible, 400).map(|part| part.len());
        assert_eq!([true, false].map(count), [Some(2), Some(3)]);
        assert!(next([5_000], true, 400).is_none());
    }

    #[test]
    fn encoding_stops_at_the_size_limit() {
        let lens = (0..).map(|n| n % 37);
        assert!(next(lens.clone(), false, 700).is_none());
        assert!(build(&next(lens, true, 700).unwrap(), None, 1).is_some_and(|batch| batch.len() <= 700));
    }
}
