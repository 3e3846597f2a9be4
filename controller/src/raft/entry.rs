//! Encodes each metadata log entry as a batch with a single record.
//!
//! | entry | batch | key | value |
//! |---|---|---|---|
//! | metadata change | data | none | version (i16, 0), `based_on` (i64), records |
//! | first of a term | control | `LEADER_CHANGE` | empty |
//! | membership | control | `KRAFT_VOTERS` | [`super::membership`] |
//!
//! The Raft index is the offset and the term is the batch's leader epoch. Because offsets count entries, a batch always
//! holds exactly one record. All partition log machinery also works on this log: CRCs, recovery, truncation and `log
//! dump`.

mod secrets;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use goatq_protocol::record::{
    Batch, BatchBuilder, BatchError, BatchOptions, Limits, NewRecord, control::ControlRecordType,
};
use openraft::EntryPayload;

use super::{Entry, EntryData, log_id, membership};
pub use secrets::hide_secrets;

/// Version of a data value.
const DATA_VERSION: i16 = 0;
/// Bytes of a data value before its records.
const DATA_HEADER_BYTES: usize = 10;

/// Maximum size of an entry's encoded records. Far above what decisions produce, and far below the batch size limit.
pub const MAX_ENTRY: usize = 256 << 20;

/// Why an entry cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum EntryError {
    /// Index or term beyond what a batch can hold.
    #[error("term {term}, index {index} do not fit a record batch")]
    Position {
        /// The term.
        term: u64,
        /// The index.
        index: u64,
    },
    /// Encoding failed.
    #[error("entry {index} cannot be written: {reason}")]
    Write {
        /// The index.
        index: u64,
        /// The reason.
        reason: String,
    },
    /// The batch is corrupt.
    #[error("entry at offset {offset}: {source}")]
    Batch {
        /// Its offset.
        offset: i64,
        /// The cause.
        source: BatchError,
    },
    /// The batch is intact but is not a valid entry.
    #[error("entry at offset {offset}: {reason}")]
    Content {
        /// Its offset.
        offset: i64,
        /// The reason.
        reason: String,
    },
}

/// Encodes an entry.
pub(crate) fn encode(entry: &Entry) -> Result<Batch, EntryError> {
    let term = entry.log_id.leader_id.term;
    let index = entry.log_id.index;
    let position = EntryError::Position { term, index };
    let (Ok(base_offset), Ok(partition_leader_epoch)) = (i64::try_from(index), i32::try_from(term)) else {
        return Err(position);
    };
    let failed = |reason: String| EntryError::Write { index, reason };
    let (control, value) = match &entry.payload {
        EntryPayload::Normal(data) => (None, encode_data(data)),
        EntryPayload::Blank => (Some(ControlRecordType::LeaderChange), Bytes::new()),
        EntryPayload::Membership(membership) => {
            let value = membership::encode(membership).map_err(|error| failed(error.to_string()))?;
            (Some(ControlRecordType::KraftVoters), value)
        }
    };
    let options =
        BatchOptions { base_offset, partition_leader_epoch, control: control.is_some(), ..BatchOptions::default() };
    let key = control.map(ControlRecordType::to_key);
    let mut builder = BatchBuilder::new(options);
    let record = NewRecord { timestamp: 0, key: key.as_ref().map(|key| &key[..]), value: Some(&value), headers: &[] };
    builder.push(record).map_err(|error| failed(error.to_string()))?;
    builder.build_batch().map_err(|error| failed(error.to_string()))
}

fn encode_data(data: &EntryData) -> Bytes {
    let mut value = BytesMut::with_capacity(DATA_HEADER_BYTES + data.records.len());
    value.put_i16(DATA_VERSION);
    value.put_i64(data.based_on);
    value.put_slice(&data.records);
    value.freeze()
}

/// Decodes an entry and verifies the batch CRC.
pub(crate) fn decode(batch: &Batch) -> Result<Entry, EntryError> {
    let header = batch.header();
    let offset = header.base_offset;
    let content = |reason: &str| EntryError::Content { offset, reason: reason.to_owned() };
    batch.verify_crc().map_err(|source| EntryError::Batch { offset, source })?;
    let (Ok(index), Ok(term)) = (u64::try_from(offset), u64::try_from(header.partition_leader_epoch)) else {
        return Err(content("its offset or leader epoch is negative"));
    };
    let mut records = batch.views(Limits { max_decompressed_bytes: MAX_ENTRY as u64 }, usize::MAX);
    let record = records.next().ok_or_else(|| content("it has no record"))?;
    let record = record.map_err(|source| EntryError::Batch { offset, source })?;
    if records.next().is_some() || header.last_offset() != offset {
        return Err(content("it has more than one record"));
    }
    let value = record.value.ok_or_else(|| content("it has no value"))?;
    let payload = if header.is_control() {
        match record.key.as_deref().and_then(ControlRecordType::from_key) {
            Some(ControlRecordType::LeaderChange) => EntryPayload::Blank,
            Some(ControlRecordType::KraftVoters) => {
                let membership = membership::decode(value).map_err(|error| content(&error.to_string()))?;
                EntryPayload::Membership(membership)
            }
            other => return Err(content(&format!("unknown control record {other:?}"))),
        }
    } else {
        EntryPayload::Normal(decode_data(value).ok_or_else(|| content("its value has an unknown version"))?)
    };
    Ok(Entry { log_id: log_id(term, index), payload })
}

fn decode_data(mut value: Bytes) -> Option<EntryData> {
    if value.len() < DATA_HEADER_BYTES || value.get_i16() != DATA_VERSION {
        return None;
    }
    let based_on = value.get_i64();
    Some(EntryData { based_on, records: value })
}

#[cfg(test)]
mod tests;
