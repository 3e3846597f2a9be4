//! `__share_group_state` records, in Kafka's format.
//!
//! Kafka writes updates with occasional snapshots, and deletes the log below the oldest one still needed. goatQ writes
//! only snapshots and compacts the topic: a snapshot is rarely larger than an update, and no pruning is needed. Update
//! records can still be read.
//!
//! Queues add a record type of goatQ's own, for their heads and pages.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{
    ShareSnapshotValue, ShareStateKey, ShareUpdateValue, decode_versioned, encode_versioned, split_version,
};
use goatq_protocol::message::write_share_group_state::StateBatch;
use goatq_protocol::wire::{DecodeError, EncodeError, Message, Versioned};
use goatq_rpc::queue_state::QueueHead;

use super::runs::Run;
use super::state::{Delivery, DeliveryState, ShareKey, ShareProgress, ShareState, StateChange};
use crate::own::{own, own_bytes};
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Key versions, which identify the record type.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
const QUEUE: i16 = 10_000;
/// The page number in the key of a queue's head.
const HEAD: i64 = -1;
/// The only version of each value.
const VALUE_VERSION: i16 = 0;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "10000")]
struct QueueKey {
    group_id: ByteString,
    topic_id: Uuid,
    partition: i32,
    page: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
struct QueuePageValue {
    data: Bytes,
}

/// A record for one share partition.
#[derive(Debug, Clone)]
pub struct ShareRecord {
    pub key: ShareKey,
    pub value: ShareValue,
}

/// A record's value.
#[derive(Debug, Clone)]
pub enum ShareValue {
    /// A full snapshot. `None` is a tombstone.
    State(Option<Box<ShareState>>),
    /// An incremental update. Read, but never written.
    Change(StateChange),
    /// A queue's head. `None` is a tombstone.
    QueueHead(Option<QueueHead>),
    /// A queue's page and its number. `None` is a tombstone.
    QueuePage(i64, Option<Bytes>),
}

impl ShareRecord {
    /// Encodes the record for the log.
    pub(super) fn encode(&self) -> Result<EncodedRecord, RecordError> {
        let encode_error = |error: EncodeError| RecordError { what: "share state", why: error.to_string() };
        let ShareKey { group, topic, partition } = &self.key;
        let group_id = group.clone();
        let topic_id = *topic;
        let partition = *partition;
        let (key, value) = match &self.value {
            ShareValue::State(state) => (
                encode_versioned(&ShareStateKey { group_id, topic_id, partition }, SNAPSHOT),
                state.as_ref().map(|state| encode_versioned(&to_message(state), VALUE_VERSION)),
            ),
            ShareValue::QueueHead(head) => (
                encode_versioned(&QueueKey { group_id, topic_id, partition, page: HEAD }, QUEUE),
                head.as_ref().map(|head| encode_versioned(head, VALUE_VERSION)),
            ),
            ShareValue::QueuePage(page, data) => (
                encode_versioned(&QueueKey { group_id, topic_id, partition, page: *page }, QUEUE),
                data.clone().map(|data| encode_versioned(&QueuePageValue { data }, VALUE_VERSION)),
            ),
            ShareValue::Change(_) => {
                return Err(RecordError {
                    what: "share state",
                    why: "writing update records is not supported".to_owned(),
                });
            }
        };
        Ok(EncodedRecord { key: key.map_err(encode_error)?, value: value.transpose().map_err(encode_error)? })
    }

    /// Decodes a log record into owned data. Returns `None` for unknown record types.
    pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self>, RecordError> {
        let decode_error = |why: String| RecordError { what: "share state", why };
        let (version, body) = split_version(key.clone()).map_err(|error| decode_error(error.to_string()))?;
        if version == QUEUE {
            return Self::decode_queue(body, value.cloned()).map(Some).map_err(|error| decode_error(error.to_string()));
        }
        if version != SNAPSHOT && version != UPDATE {
            return Ok(None);
        }
        let key = ShareStateKey::from_bytes(body, version).map_err(|error| decode_error(error.to_string()))?;
        let key = ShareKey { group: own(&key.group_id), topic: key.topic_id, partition: key.partition };
        let value = match value {
            None if version == UPDATE => return Ok(None),
            None => ShareValue::State(None),
            Some(value) if version == UPDATE => {
                let (_, read) = decode_versioned::<ShareUpdateValue>(value.clone())
                    .map_err(|error| decode_error(error.to_string()))?;
                ShareValue::Change(change(read).ok_or_else(|| decode_error("unknown delivery state".to_owned()))?)
            }
            Some(value) => {
                let (_, read) = decode_versioned::<ShareSnapshotValue>(value.clone())
                    .map_err(|error| decode_error(error.to_string()))?;
                let state = from_message(read).ok_or_else(|| decode_error("unknown delivery state".to_owned()))?;
                ShareValue::State(Some(Box::new(state)))
            }
        };
        Ok(Some(Self { key, value }))
    }

    fn decode_queue(key: Bytes, value: Option<Bytes>) -> Result<Self, DecodeError> {
        let QueueKey { group_id, topic_id, partition, page } = QueueKey::from_bytes(key, QUEUE)?;
        let value = if page == HEAD {
            ShareValue::QueueHead(value.map(decode_versioned).transpose()?.map(|(_, head)| head))
        } else {
            let value = value.map(decode_versioned::<QueuePageValue>).transpose()?;
            ShareValue::QueuePage(page, value.map(|(_, value)| own_bytes(&value.data)))
        };
        Ok(Self { key: ShareKey { group: own(&group_id), topic: topic_id, partition }, value })
    }
}

fn to_message(state: &ShareState) -> ShareSnapshotValue {
    let progress = &state.progress;
    ShareSnapshotValue {
        snapshot_epoch: state.snapshot_epoch,
        state_epoch: progress.state_epoch,
        leader_epoch: progress.leader_epoch,
        start_offset: progress.start_offset,
        create_timestamp: state.created_ms,
        write_timestamp: state.written_ms,
        state_batches: progress.records.iter().map(to_batch).collect(),
        delivery_complete_count: progress.delivery_complete_count,
    }
}

fn from_message(read: ShareSnapshotValue) -> Option<ShareState> {
    let progress = ShareProgress {
        state_epoch: read.state_epoch,
        leader_epoch: read.leader_epoch,
        start_offset: read.start_offset,
        delivery_complete_count: read.delivery_complete_count,
        records: from_batches(read.state_batches)?.into_iter().collect(),
    };
    let ShareSnapshotValue { snapshot_epoch, create_timestamp, write_timestamp, .. } = read;
    Some(ShareState { progress, snapshot_epoch, created_ms: create_timestamp, written_ms: write_timestamp })
}

fn change(read: ShareUpdateValue) -> Option<StateChange> {
    Some(StateChange {
        state_epoch: -1,
        leader_epoch: read.leader_epoch,
        start_offset: read.start_offset,
        delivery_complete_count: read.delivery_complete_count,
        records: from_batches(read.state_batches)?,
    })
}

/// Converts an offset range to the state batch used on the wire and in the log.
pub fn to_batch(run: Run<&Delivery>) -> StateBatch {
    StateBatch {
        first_offset: run.first,
        last_offset: run.last,
        delivery_state: run.value.state as i8,
        delivery_count: run.value.count,
    }
}

/// Converts state batches to offset ranges. Returns `None` if any has a delivery state that is never persisted.
pub fn from_batches(batches: Vec<StateBatch>) -> Option<Vec<Run<Delivery>>> {
    let run = |batch: StateBatch| {
        let value = Delivery { count: batch.delivery_count, state: DeliveryState::from_id(batch.delivery_state)? };
        Some(Run { first: batch.first_offset, last: batch.last_offset, value })
    };
    batches.into_iter().map(run).collect()
}
