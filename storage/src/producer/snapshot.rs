//! Producer snapshots: `%020d.snapshot` holds the producer state as of the offset in its name.
//!
//! The format is Kafka's version 1: version i16, CRC-32C u32 of all following bytes, producer count i32, then 46 bytes
//! per producer: ID i64, epoch i16, last sequence i32, last offset i64, offset delta i32, timestamp i64, coordinator
//! epoch i32, and first offset of the open transaction i64 (-1 for none).
//!
//! Kafka saves only the last batch, so after a restart it rejects a retry of an earlier one. goatQ appends an optional
//! section that the CRC covers and Kafka ignores: `gqb1`, producer count i32, then per producer the ID i64, a count u8
//! and that many earlier batches of 24 bytes (last sequence i32, last offset i64, offset delta i32, timestamp i64).

use std::collections::BTreeMap;

use super::state::{BatchMetadata, Producer, ProducerState, RETAINED_BATCHES, RecentBatches};

const VERSION: i16 = 1;
const HEADER_SIZE: usize = 10;
pub(crate) const ENTRY_SIZE: usize = 46;
const EARLIER_MAGIC: &[u8; 4] = b"gqb1";

/// Maximum accepted snapshot size: enough for the most producers that a log keeps.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 64 << 20;

/// The reason a snapshot is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SnapshotError {
    #[error("snapshot is truncated")]
    Truncated,
    #[error("unsupported snapshot version {0}")]
    Version(i16),
    #[error("snapshot CRC mismatch")]
    Crc,
    #[error("snapshot has an invalid field: {0}")]
    Field(&'static str),
}

/// Encodes a snapshot. State that has missed batches gets an empty, invalid one, so that a restart replays them.
pub(crate) fn encode(state: &ProducerState) -> Vec<u8> {
    if state.missed_from.is_some() {
        return Vec::new();
    }
    let mut bytes = Vec::with_capacity(HEADER_SIZE + state.len() * ENTRY_SIZE);
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&[0; 4]);
    put_count(&mut bytes, state.len());
    for (id, producer) in state.iter() {
        put_entry(&mut bytes, id, producer);
    }
    let with_earlier: Vec<_> = state.iter().filter(|(_, producer)| producer.batches.len() > 1).collect();
    if !with_earlier.is_empty() {
        bytes.extend_from_slice(EARLIER_MAGIC);
        put_count(&mut bytes, with_earlier.len());
        for (id, producer) in with_earlier {
            put_earlier(&mut bytes, id, producer);
        }
    }
    let crc = crc32c::crc32c(&bytes[6..]);
    bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    let count = i32::try_from(count).expect("the number of producers is bounded");
    bytes.extend_from_slice(&count.to_be_bytes());
}

fn put_batch(bytes: &mut Vec<u8>, batch: &BatchMetadata) {
    bytes.extend_from_slice(&batch.last_sequence.to_be_bytes());
    bytes.extend_from_slice(&batch.last_offset.to_be_bytes());
    bytes.extend_from_slice(&batch.offset_delta.to_be_bytes());
    bytes.extend_from_slice(&batch.timestamp.to_be_bytes());
}

fn put_entry(bytes: &mut Vec<u8>, id: i64, producer: &Producer) {
    let none =
        BatchMetadata { last_sequence: -1, last_offset: -1, offset_delta: 0, timestamp: producer.last_timestamp };
    let mut last = producer.batches.last().copied().unwrap_or(none);
    // Transaction markers also update this timestamp.
    last.timestamp = producer.last_timestamp;
    bytes.extend_from_slice(&id.to_be_bytes());
    bytes.extend_from_slice(&producer.epoch.to_be_bytes());
    put_batch(bytes, &last);
    bytes.extend_from_slice(&producer.coordinator_epoch.to_be_bytes());
    bytes.extend_from_slice(&producer.txn_first_offset.unwrap_or(-1).to_be_bytes());
}

fn put_earlier(bytes: &mut Vec<u8>, id: i64, producer: &Producer) {
    let earlier = producer.batches.len() - 1;
    bytes.extend_from_slice(&id.to_be_bytes());
    bytes.push(u8::try_from(earlier).expect("at most five batches are retained"));
    for batch in producer.batches.iter().take(earlier) {
        put_batch(bytes, batch);
    }
}

struct Cursor<'a> {
    rest: &'a [u8],
}

impl Cursor<'_> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], SnapshotError> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or(SnapshotError::Truncated)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn i16(&mut self) -> Result<i16, SnapshotError> {
        self.take().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Result<i32, SnapshotError> {
        self.take().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, SnapshotError> {
        self.take().map(i64::from_be_bytes)
    }

    /// Reads an element count, and checks that the remaining input can hold that many elements of `size` bytes.
    fn count(&mut self, size: usize) -> Result<usize, SnapshotError> {
        let count = usize::try_from(self.i32()?).map_err(|_| SnapshotError::Field("count"))?;
        if count > self.rest.len() / size {
            return Err(SnapshotError::Truncated);
        }
        Ok(count)
    }

    fn batch(&mut self) -> Result<BatchMetadata, SnapshotError> {
        let last_sequence = self.i32()?;
        let last_offset = self.i64()?;
        let offset_delta = self.i32()?;
        let timestamp = self.i64()?;
        Ok(BatchMetadata { last_sequence, last_offset, offset_delta, timestamp })
    }

    fn entry(&mut self) -> Result<(i64, Producer), SnapshotError> {
        let id = self.i64()?;
        let epoch = self.i16()?;
        let last = self.batch()?;
        let coordinator_epoch = self.i32()?;
        let txn_first_offset = self.i64()?;
        if id < 0 {
            return Err(SnapshotError::Field("producer id"));
        }
        let has_batch = last.last_offset >= 0;
        if has_batch
            && (last.last_sequence < -1 || last.offset_delta < 0 || last.last_offset < i64::from(last.offset_delta))
        {
            return Err(SnapshotError::Field("offset"));
        }
        let producer = Producer {
            epoch,
            coordinator_epoch,
            last_timestamp: last.timestamp,
            txn_first_offset: (txn_first_offset >= 0).then_some(txn_first_offset),
            batches: has_batch.then_some(last).into_iter().collect(),
            active_secs: 0,
            idle_since_ms: None,
        };
        Ok((id, producer))
    }
}

/// Decodes a snapshot.
pub(crate) fn decode(bytes: &[u8]) -> Result<ProducerState, SnapshotError> {
    let mut cursor = Cursor { rest: bytes };
    let version = cursor.i16()?;
    if version != VERSION {
        return Err(SnapshotError::Version(version));
    }
    let crc = u32::from_be_bytes(cursor.take()?);
    if crc32c::crc32c(cursor.rest) != crc {
        return Err(SnapshotError::Crc);
    }
    let mut producers = BTreeMap::new();
    for _ in 0..cursor.count(ENTRY_SIZE)? {
        let (id, producer) = cursor.entry()?;
        producers.insert(id, Box::new(producer));
    }
    if cursor.rest.starts_with(EARLIER_MAGIC) {
        cursor.rest = &cursor.rest[EARLIER_MAGIC.len()..];
        earlier(&mut cursor, &mut producers)?;
    }
    Ok(ProducerState::from_producers(producers))
}

fn earlier(cursor: &mut Cursor<'_>, producers: &mut BTreeMap<i64, Box<Producer>>) -> Result<(), SnapshotError> {
    for _ in 0..cursor.count(9)? {
        let id = cursor.i64()?;
        let [count] = cursor.take::<1>()?;
        let mut batches = RecentBatches::EMPTY;
        for _ in 0..count {
            let batch = cursor.batch()?;
            if batch.last_sequence < -1 || batch.offset_delta < 0 || batch.last_offset < i64::from(batch.offset_delta) {
                return Err(SnapshotError::Field("earlier batch"));
            }
            batches.push(batch);
        }
        if usize::from(count) >= RETAINED_BATCHES {
            return Err(SnapshotError::Field("earlier batches"));
        }
        let Some(producer) = producers.get_mut(&id) else { continue };
        producer.batches.iter().for_each(|batch| batches.push(*batch));
        producer.batches = batches;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use goatq_protocol::record::{Batch, BatchBuilder, BatchOptions, NewRecord};
    use proptest::prelude::*;

    use super::*;

    fn batches() -> impl Strategy<Value = RecentBatches> {
        let batch = (-1..i32::MAX, 0..1000_i32, 0..1_i64 << 40, any::<i64>()).prop_map(
            |(last_sequence, offset_delta, offset, timestamp)| BatchMetadata {
                last_sequence,
                last_offset: offset + i64::from(offset_delta),
                offset_delta,
                timestamp,
            },
        );
        proptest::collection::vec(batch, 0..=RETAINED_BATCHES).prop_map(RecentBatches::from_iter)
    }

    fn producer() -> impl Strategy<Value = Producer> {
        (batches(), any::<i16>(), any::<i32>(), any::<i64>(), proptest::option::of(0..1_i64 << 40)).prop_map(
            |(batches, epoch, coordinator_epoch, time, txn_first_offset)| {
                let last_timestamp = batches.last().map_or(time, |batch| batch.timestamp);
                Producer {
                    epoch,
                    coordinator_epoch,
                    last_timestamp,
                    txn_first_offset,
                    batches,
                    active_secs: 0,
                    idle_since_ms: None,
                }
            },
        )
    }

    fn state() -> impl Strategy<Value = ProducerState> {
        proptest::collection::btree_map(0..i64::MAX, producer().prop_map(Box::new), 0..20)
            .prop_map(ProducerState::from_producers)
    }

    proptest! {
        #[test]
        fn round_trips(state in state()) {
            prop_assert_eq!(decode(&encode(&state)), Ok(state));
        }

        #[test]
        fn any_bytes_are_an_error_or_a_state(bytes in proptest::collection::vec(any::<u8>(), 0..300), valid_crc: bool) {
            let mut bytes = bytes;
            if valid_crc && bytes.len() >= 6 {
                bytes[..2].copy_from_slice(&VERSION.to_be_bytes());
                let crc = crc32c::crc32c(&bytes[6..]);
                bytes[2..6].copy_from_slice(&crc.to_be_bytes());
            }
            let _ = decode(&bytes);
        }

        #[test]
        fn a_corrupt_snapshot_is_rejected(state in state(), at: prop::sample::Index, bit in 0..8_u8, prefix_len: prop::sample::Index) {
            let bytes = encode(&state);
            let mut flipped = bytes.clone();
            flipped[at.index(bytes.len())] ^= 1 << bit;
            prop_assert!(decode(&flipped).is_err());
            prop_assert!(decode(&bytes[..prefix_len.index(bytes.len())]).is_err());
        }
    }

    #[test]
    fn producers_without_sequences_round_trip() {
        // Coordinators write transactional offset commits this way.
        let mut state = ProducerState::default();
        for base_offset in 0..3 {
            let options = BatchOptions { producer_id: 7, producer_epoch: 2, transactional: true, ..Default::default() };
            let mut batch = BatchBuilder::new(options);
            batch.push(NewRecord::default()).unwrap();
            let mut batch = Batch::parse(batch.build().unwrap()).unwrap();
            batch.assign(base_offset, 0).unwrap();
            state.replay(batch.header(), None);
        }
        assert_eq!(decode(&encode(&state)), Ok(state));
    }

    #[test]
    fn reads_what_kafka_writes() {
        // One producer, id 7, epoch 2: last sequence 9 at offset 109, ten records, no open transaction; without our
        // section.
        let mut bytes = vec![0, 1, 0, 0, 0, 0, 0, 0, 0, 1];
        bytes.extend_from_slice(&7_i64.to_be_bytes());
        bytes.extend_from_slice(&[0, 2, 0, 0, 0, 9]);
        bytes.extend_from_slice(&109_i64.to_be_bytes());
        bytes.extend_from_slice(&[0, 0, 0, 9]);
        bytes.extend_from_slice(&1_000_i64.to_be_bytes());
        bytes.extend_from_slice(&(-1_i32).to_be_bytes());
        bytes.extend_from_slice(&(-1_i64).to_be_bytes());
        let crc = crc32c::crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
        let state = decode(&bytes).unwrap();
        let (id, producer) = state.iter().next().unwrap();
        assert_eq!((id, producer.epoch, producer.batches[0].base_offset()), (7, 2, 100));
        assert_eq!(producer.batches[0].base_sequence(), 0);
        assert_eq!(encode(&state), bytes);
    }
}
