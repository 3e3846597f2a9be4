//! Self-identifying records.

use bytes::Bytes;
use goatq_protocol::record::{BatchBuilder, BatchOptions, Compression, NewRecord, Record, RecordHeader};

/// Name of the header that holds the [`Id`].
const HEADER: &[u8] = b"id";
const ID_LEN: usize = 24;
/// Distinct keys per partition of a compacted topic.
const KEYS: u64 = 40;
/// One in this many records of a compacted topic is a tombstone.
const TOMBSTONE_ONE_IN: u64 = 9;

/// A record's identity, from which its key and value are derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Id {
    /// The topic's serial number, which distinguishes a recreated topic from an earlier one of the same name.
    pub topic: u32,
    /// The partition.
    pub partition: i32,
    /// The producer.
    pub producer: u32,
    /// Number of the batch among those of this producer for this partition.
    pub batch: u32,
    /// Number of the record in the batch.
    pub index: u32,
    /// The value size in bytes.
    pub size: u32,
}

impl Id {
    fn to_bytes(self) -> [u8; ID_LEN] {
        let mut bytes = [0; ID_LEN];
        let words = [self.topic, self.partition as u32, self.producer, self.batch, self.index, self.size];
        for (chunk, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
            *chunk = word.to_be_bytes();
        }
        bytes
    }

    fn from_bytes(bytes: &[u8; ID_LEN]) -> Self {
        let word = |n: usize| u32::from_be_bytes([bytes[4 * n], bytes[4 * n + 1], bytes[4 * n + 2], bytes[4 * n + 3]]);
        let partition = word(1) as i32;
        Self { topic: word(0), partition, producer: word(2), batch: word(3), index: word(4), size: word(5) }
    }

    fn hash(self) -> u64 {
        let [a, b, c] = [(self.topic, self.partition as u32), (self.producer, self.batch), (self.index, 0)]
            .map(|(high, low)| u64::from(high) << 32 | u64::from(low));
        split_mix(split_mix(split_mix(a) ^ b) ^ c)
    }

    /// Returns the record's key.
    pub fn key(self) -> u64 {
        self.hash() % KEYS
    }

    fn is_tombstone(self) -> bool {
        (self.hash() / KEYS).is_multiple_of(TOMBSTONE_ONE_IN)
    }

    fn value(self) -> Vec<u8> {
        let mut state = self.hash();
        let mut value = Vec::with_capacity(self.size as usize + 8);
        while value.len() < self.size as usize {
            state = split_mix(state);
            value.extend_from_slice(&state.to_le_bytes());
        }
        value.truncate(self.size as usize);
        value
    }

    /// Extracts a record's id and verifies its key and value. The error describes the mismatch.
    pub fn of(record: &Record, keyed: bool) -> Result<Self, String> {
        let header = record.headers.iter().find(|header| header.key == HEADER);
        let id = header.and_then(|header| header.value.as_deref()?.try_into().ok());
        let id = Self::from_bytes(id.ok_or("no id")?);
        let key = keyed.then(|| id.key().to_be_bytes());
        if record.key.as_deref() != key.as_ref().map(|key| &key[..]) {
            return Err(format!("{id:?} has key {:?}", record.key));
        }
        let value = (!keyed || !id.is_tombstone()).then(|| id.value());
        if record.value.as_deref() != value.as_deref() {
            return Err(format!("{id:?} has the wrong value"));
        }
        Ok(id)
    }
}

/// One step of SplitMix64.
fn split_mix(state: u64) -> u64 {
    let mut z = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// The batch header fields that the producer sets.
#[derive(Debug, Clone, Copy)]
pub struct BatchMeta {
    /// Producer id.
    pub id: i64,
    /// Producer epoch.
    pub epoch: i16,
    /// Sequence of the first record.
    pub sequence: i32,
    /// Time stamp of all records.
    pub now_ms: i64,
    /// Codec.
    pub codec: Compression,
}

/// Builds a batch of records with the given sizes, indexed from 0.
///
/// # Errors
/// Fails if the batch is too large.
pub fn batch(first: Id, sizes: &[u32], keyed: bool, meta: BatchMeta) -> anyhow::Result<Bytes> {
    let mut builder = BatchBuilder::new(BatchOptions {
        compression: meta.codec,
        producer_id: meta.id,
        producer_epoch: meta.epoch,
        base_sequence: meta.sequence,
        ..BatchOptions::default()
    });
    for (index, &size) in (0..).zip(sizes) {
        let id = Id { index, size, ..first };
        let key = keyed.then(|| id.key().to_be_bytes());
        let value = (!keyed || !id.is_tombstone()).then(|| id.value());
        let bytes = Bytes::copy_from_slice(&id.to_bytes());
        builder.push(NewRecord {
            timestamp: meta.now_ms,
            key: key.as_ref().map(|key| &key[..]),
            value: value.as_deref(),
            headers: &[RecordHeader { key: Bytes::from_static(HEADER), value: Some(bytes) }],
        })?;
    }
    Ok(builder.build()?)
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{Batch, Limits};

    use super::*;

    const FIRST: Id = Id { topic: 3, partition: 7, producer: 1, batch: 9, index: 0, size: 0 };

    fn records(keyed: bool) -> Vec<Record> {
        let meta = BatchMeta { id: 5, epoch: 0, sequence: 0, now_ms: 1, codec: Compression::Lz4 };
        let bytes = batch(FIRST, &[10, 0, 300, 20, 20, 20, 20, 20, 20, 20, 20, 20], keyed, meta).unwrap();
        Batch::parse(bytes).unwrap().records(Limits::default()).map(Result::unwrap).collect()
    }

    #[test]
    fn record_ids_round_trip() {
        for keyed in [false, true] {
            for (index, record) in (0..).zip(records(keyed)) {
                let id = Id::of(&record, keyed).unwrap();
                assert_eq!((Id { size: 0, ..id }, keyed), (Id { index, ..FIRST }, record.key.is_some()));
            }
        }
    }

    #[test]
    fn a_changed_record_is_found() {
        let mut record = records(false).swap_remove(2);
        let mut value = record.value.unwrap().to_vec();
        value[250] ^= 1;
        record.value = Some(value.into());
        assert!(Id::of(&record, false).unwrap_err().contains("wrong value"));
        let mut record = records(true).swap_remove(0);
        record.key = Some(Bytes::from_static(b"else"));
        assert!(Id::of(&record, true).unwrap_err().contains("has key"));
    }
}
