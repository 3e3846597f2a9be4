//! Keys and values of control records: transaction markers (KIP-98) and the records of the Raft log (KIP-595, KIP-853).
//!
//! A control batch holds one record whose key is a version and a type, both 16 bits, and whose value has a version of
//! its own.

use bytes::Bytes;

use super::{Batch, BatchBuilder, BatchError, BatchOptions, BuildError, Limits, NewRecord};

/// The type of a control record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ControlRecordType {
    /// A transaction of the batch's producer was aborted.
    Abort,
    /// A transaction of the batch's producer was committed.
    Commit,
    /// A new leader of the Raft log.
    LeaderChange,
    /// First record of a snapshot.
    SnapshotHeader,
    /// Last record of a snapshot.
    SnapshotFooter,
    /// Version of the Raft protocol.
    KraftVersion,
    /// Voters of the Raft quorum.
    KraftVoters,
    /// A type from a newer Kafka version, which readers should skip.
    Unknown(i16),
}

impl ControlRecordType {
    /// Returns the type id stored in the key.
    pub fn id(self) -> i16 {
        match self {
            Self::Abort => 0,
            Self::Commit => 1,
            Self::LeaderChange => 2,
            Self::SnapshotHeader => 3,
            Self::SnapshotFooter => 4,
            Self::KraftVersion => 5,
            Self::KraftVoters => 6,
            Self::Unknown(id) => id,
        }
    }

    /// Looks up a type by id.
    pub(crate) fn from_id(id: i16) -> Self {
        match id {
            0 => Self::Abort,
            1 => Self::Commit,
            2 => Self::LeaderChange,
            3 => Self::SnapshotHeader,
            4 => Self::SnapshotFooter,
            5 => Self::KraftVersion,
            6 => Self::KraftVoters,
            id => Self::Unknown(id),
        }
    }

    /// Parses the type from a control record's key. Returns `None` if the key is too short or has a negative version.
    /// Ignores trailing bytes, which later versions may add.
    pub fn from_key(key: &[u8]) -> Option<Self> {
        let [v0, v1, t0, t1] = *key.first_chunk()?;
        (i16::from_be_bytes([v0, v1]) >= 0).then(|| Self::from_id(i16::from_be_bytes([t0, t1])))
    }

    /// Encodes the version 0 key for this type.
    pub fn to_key(self) -> [u8; 4] {
        let [t0, t1] = self.id().to_be_bytes();
        [0, 0, t0, t1]
    }
}

/// A commit or abort marker, which the transaction coordinator sends to every partition of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndTxnMarker {
    /// True for a commit, false for an abort.
    pub committed: bool,
    /// The coordinator epoch, used to fence older coordinators.
    pub coordinator_epoch: i32,
}

impl EndTxnMarker {
    /// Parses a marker. Returns `None` for other or malformed control records.
    pub fn parse(key: &[u8], value: &[u8]) -> Option<Self> {
        let committed = match ControlRecordType::from_key(key)? {
            ControlRecordType::Abort => false,
            ControlRecordType::Commit => true,
            _ => return None,
        };
        let [v0, v1, epoch @ ..] = *value.first_chunk::<6>()?;
        (i16::from_be_bytes([v0, v1]) >= 0).then(|| Self { committed, coordinator_epoch: i32::from_be_bytes(epoch) })
    }

    /// Returns the marker's control record type.
    pub(crate) fn record_type(self) -> ControlRecordType {
        if self.committed { ControlRecordType::Commit } else { ControlRecordType::Abort }
    }

    /// Encodes the version 0 record value.
    pub(crate) fn to_value(self) -> [u8; 6] {
        let [e0, e1, e2, e3] = self.coordinator_epoch.to_be_bytes();
        [0, 0, e0, e1, e2, e3]
    }

    /// Builds a control batch with this marker for a producer.
    ///
    /// # Errors
    /// Propagates [`BuildError`], which one small record does not cause in practice.
    pub fn to_batch(self, producer_id: i64, producer_epoch: i16, timestamp_ms: i64) -> Result<Batch, BuildError> {
        let options =
            BatchOptions { producer_id, producer_epoch, transactional: true, control: true, ..BatchOptions::default() };
        let mut builder = BatchBuilder::new(options);
        let key = self.record_type().to_key();
        let value = self.to_value();
        builder.push(NewRecord { timestamp: timestamp_ms, key: Some(&key), value: Some(&value), headers: &[] })?;
        builder.build_batch()
    }
}

/// Far more than any control record takes.
const MAX_RECORD_BYTES: usize = 1 << 20;

/// Returns the type and value of a control batch's only record, or `None` for data batches and empty batches. A key
/// that is too short yields `Unknown(-1)`.
///
/// # Errors
/// Returns [`BatchError`] if the record cannot be read.
pub fn control_record(batch: &Batch) -> Result<Option<(ControlRecordType, Bytes)>, BatchError> {
    if !batch.header().is_control() {
        return Ok(None);
    }
    let Some(record) = batch.views(Limits::default(), MAX_RECORD_BYTES).next().transpose()? else { return Ok(None) };
    let kind = record.key.as_deref().and_then(ControlRecordType::from_key);
    Ok(Some((kind.unwrap_or(ControlRecordType::Unknown(-1)), record.value.unwrap_or_default())))
}

/// Returns the batch's transaction marker, if it has one.
///
/// # Errors
/// See [`control_record`].
pub fn end_txn_marker(batch: &Batch) -> Result<Option<EndTxnMarker>, BatchError> {
    let Some((kind, value)) = control_record(batch)? else { return Ok(None) };
    Ok(EndTxnMarker::parse(&kind.to_key(), &value))
}
