//! Valid and invalid record batches.

use anyhow::Result;
use bytes::Bytes;
use goatq_protocol::record::{
    BATCH_HEADER_LEN, Batch, BatchBuilder, BatchHeader, BatchOptions, Compression, LOG_OVERHEAD, Limits, NewRecord,
    RecordHeader,
};

use crate::Sequence;

/// The first of the usual timestamps.
pub(super) const START_MS: i64 = 1_700_000_000_000;

/// Draws a batch with keys and timestamps that a topic with default settings accepts.
pub(super) fn valid(s: &Sequence) -> Result<Bytes> {
    let batch = build(s, s.pick(&Compression::ALL), &[-1, -2, 0], 1, 100)?;
    let max_timestamp = s.pick(&[batch.header().max_timestamp, -1]);
    Ok(encode(BatchHeader { max_timestamp, ..*batch.header() }, batch.body()))
}

/// Draws any batch. The label is its Case in the list of intended differences, if it has one.
pub(super) fn any(s: &Sequence) -> Result<(Bytes, Option<&'static str>)> {
    let codec = s.pick(&Compression::ALL);
    if s.chance(55) {
        let batch = build(s, codec, &[-1, -1, -86_400_000, 0, 10 * START_MS, i64::MIN, i64::MAX], 1, 85)?;
        let max_timestamp = s.pick(&[batch.header().max_timestamp, -1, -5, 0, i64::MAX]);
        return Ok((encode(BatchHeader { max_timestamp, ..*batch.header() }, batch.body()), None));
    }
    let batch = build(s, codec, &[START_MS], 1, 100)?;
    let (mut header, mut body, whole) = (*batch.header(), batch.body().to_vec(), batch.to_bytes());
    let mut case = None;
    match s.range(0..14) {
        0 => header.base_offset = s.pick(&[1, -1]),
        1 => header.record_count = s.pick(&[0, -1, i32::MAX]),
        2 => header.last_offset_delta = s.pick(&[-1, 7, i32::MAX]),
        3 => header.partition_leader_epoch = s.pick(&[-2, 5]),
        // Log append time, transactional, control.
        4 => header.attributes |= s.pick(&[0x08, 0x10, 0x20]),
        5 => {
            header.magic = s.pick(&[0, 1, 3, -1]);
            case = Some("wrong magic");
        }
        6 => header.producer_id = 1 << 50,
        7 => {
            header.record_count += s.pick(&[-1, 1]);
            header.last_offset_delta = header.record_count - 1;
            case = Some("unreadable batch");
        }
        8 => {
            body = s.pick(&[&b"no codec wrote this"[..], &body[..body.len() / 2]]).to_vec();
            case = Some("unreadable batch");
        }
        9 => {
            header.attributes |= 0x07;
            case = Some("unknown codec");
        }
        10 => return Ok((whole.slice(..s.pick(&[0, 11, BATCH_HEADER_LEN, whole.len() - 1])), None)),
        11 => return Ok(([&whole[..], &whole[..s.pick(&[5, whole.len()])]].concat().into(), None)),
        12 => {
            header.crc ^= 1;
            return Ok(([&header.to_bytes()[..], &body].concat().into(), None));
        }
        _ => {
            let mut builder = BatchBuilder::new(BatchOptions { compression: codec, ..Default::default() });
            // One value is too large for the topic however it is compressed. The other may fit once it is.
            let value = if s.chance(50) { s.several(3_000..=3_000, || s.range(0..=255)) } else { vec![0; 20_000] };
            builder.push(NewRecord { timestamp: START_MS, key: Some(b"k"), value: Some(&value), headers: &[] })?;
            return Ok((builder.build()?, None));
        }
    }
    Ok((encode(header, &body), case))
}

/// Draws a batch whose offset deltas are 0, 2, 4, and so on, under a header that says 0, 1, 2.
pub(super) fn with_offset_gaps(s: &Sequence) -> Result<Bytes> {
    let batch = build(s, s.pick(&Compression::ALL), &[START_MS], 2, 100)?;
    let header = *batch.header();
    Ok(encode(BatchHeader { last_offset_delta: header.record_count - 1, ..header }, batch.body()))
}

/// Returns a batch with one record from 1969.
pub(super) fn before_1970() -> Result<Bytes> {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: -86_400_000, key: Some(b"k"), ..Default::default() })?;
    Ok(builder.build()?)
}

/// Returns whether a record has a timestamp below -1.
pub(super) fn has_negative_timestamp(records: &Bytes) -> bool {
    let batch = Batch::parse(records.clone());
    batch.is_ok_and(|batch| batch.records(Limits::default()).flatten().any(|record| record.timestamp < -1))
}

fn build(s: &Sequence, compression: Compression, rare_times: &[i64], step: i64, key_percent: u32) -> Result<Batch> {
    let mut builder = BatchBuilder::new(BatchOptions { compression, ..Default::default() });
    for index in 0..s.range(1..5) {
        let header = || RecordHeader { key: s.pick(&["h", ""]).into(), value: s.chance(70).then(|| "v".into()) };
        let record = NewRecord {
            timestamp: s.mostly(START_MS + s.range(0..100), rare_times),
            key: s.chance(key_percent).then(|| s.pick(&["k", ""]).as_bytes()),
            value: s.mostly(Some("value"), &[None, Some("")]).map(str::as_bytes),
            headers: &s.several(0..3, header),
        };
        builder.push_at(index * step, record)?;
    }
    Ok(builder.build_batch()?)
}

/// Joins a header and a body, with the right length and CRC.
fn encode(mut header: BatchHeader, body: &[u8]) -> Bytes {
    const CRC_START: usize = 21;
    header.batch_length = (BATCH_HEADER_LEN - LOG_OVERHEAD + body.len()) as i32;
    header.crc = crc32c::crc32c_append(crc32c::crc32c(&header.to_bytes()[CRC_START..]), body);
    [&header.to_bytes()[..], body].concat().into()
}
