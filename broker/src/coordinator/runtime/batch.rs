//! Packs coordinator records into record batches.

use bytes::Bytes;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::machine::EncodedRecord;
use crate::partition::ProducerEpoch;

/// Upper bound on a record's size beyond its key and value: five lengths and deltas.
const RECORD_OVERHEAD: usize = 48;
/// Size of the batch header.
const BATCH_OVERHEAD: usize = 61;

/// Groups records into one batch or, if `divisible`, into as many as needed to stay within `max_bytes`. An oversized
/// record gets its own batch. Empty input yields no batches.
pub(super) fn split(records: &[EncodedRecord], divisible: bool, max_bytes: usize) -> Vec<&[EncodedRecord]> {
    if !divisible {
        return if records.is_empty() { Vec::new() } else { vec![records] };
    }
    let mut parts = Vec::new();
    let (mut start, mut bytes) = (0, BATCH_OVERHEAD);
    for (index, record) in records.iter().enumerate() {
        let size = record.key.len() + record.value.as_ref().map_or(0, Bytes::len) + RECORD_OVERHEAD;
        if index > start && bytes + size > max_bytes {
            parts.push(&records[start..index]);
            (start, bytes) = (index, BATCH_OVERHEAD);
        }
        bytes += size;
    }
    if start < records.len() {
        parts.push(&records[start..]);
    }
    parts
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
        let (key, value) = (Some(&record.key[..]), record.value.as_deref());
        builder.push(NewRecord { timestamp: now_ms, key, value, headers: &[] }).ok()?;
    }
    builder.build().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(len: usize) -> EncodedRecord {
        EncodedRecord { key: Bytes::from(vec![0; len]), value: None }
    }

    #[test]
    fn splits_only_divisible_records() {
        let records: Vec<_> = [100, 100, 5_000, 100].into_iter().map(record).collect();
        let lens = |divisible| split(&records, divisible, 400).iter().map(|part| part.len()).collect::<Vec<_>>();
        assert_eq!(lens(true), [2, 1, 1]);
        assert_eq!(lens(false), [4]);
        assert!(split(&[], false, 400).is_empty() && split(&[], true, 400).is_empty());
    }

    #[test]
    fn split_batches_fit_the_size_limit() {
        let records: Vec<_> = (0..200).map(|n| record(n % 37)).collect();
        for part in split(&records, true, 700) {
            assert!(build(part, None, 1).is_some_and(|batch| batch.len() <= 700));
        }
    }
}
