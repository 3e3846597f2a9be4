//! `__transaction_state` records, in Kafka's format. Each holds a transactional id and its latest transaction.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::message::internal::{
    PartitionsSchema, TransactionLogKey, TransactionLogValue, decode_versioned, encode_versioned, split_version,
};
use goatq_protocol::wire::{EncodeError, Versioned};
use goatq_storage::transaction::ProducerEpoch;

use super::state::{Txn, TxnState, by_topic};
use crate::own::own;
use crate::runtime::machine::{EncodedRecord, RecordError};

/// Version of the key.
const KEY_VERSION: i16 = 0;
/// Value version: the first with the previous and next producer ids.
const VALUE_VERSION: i16 = 1;
/// First client transaction version that bumps the producer epoch on every transaction.
const EPOCH_BUMP_TXN_VERSION: i16 = 2;

/// The state of a transactional id. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnRecord {
    pub(crate) id: ByteString,
    pub(super) txn: Option<Box<Txn>>,
}

impl TxnRecord {
    /// Encodes the record for the log.
    pub(super) fn encode(&self) -> Result<EncodedRecord, RecordError> {
        let encode_error = |error: EncodeError| RecordError { what: "transactional id", why: error.to_string() };
        let key = encode_versioned(&TransactionLogKey { transactional_id: self.id.clone() }, KEY_VERSION)
            .map_err(encode_error)?;
        let value = self.txn.as_ref().map(|txn| encode_versioned(&to_message(txn), VALUE_VERSION));
        Ok(EncodedRecord { key, value: value.transpose().map_err(encode_error)? })
    }

    /// Decodes a log record into owned data. Returns `None` for unknown record types.
    pub(super) fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self>, RecordError> {
        let decode_error = |why: String| RecordError { what: "transactional id", why };
        let (version, body) = split_version(key.clone()).map_err(|error| decode_error(error.to_string()))?;
        if version != KEY_VERSION {
            return Ok(None);
        }
        let key = TransactionLogKey::from_bytes(body, version).map_err(|error| decode_error(error.to_string()))?;
        let txn = match value {
            None => None,
            Some(value) => {
                let (_, message) = decode_versioned(value.clone()).map_err(|error| decode_error(error.to_string()))?;
                let txn = from_message(&message);
                Some(Box::new(txn.ok_or_else(|| {
                    decode_error(format!("unknown transaction state {}", message.transaction_status))
                })?))
            }
        };
        Ok(Some(Self { id: own(&key.transactional_id), txn }))
    }
}

fn to_message(txn: &Txn) -> TransactionLogValue {
    let partitions = by_topic(&txn.partitions)
        .into_iter()
        .map(|(topic, ids)| PartitionsSchema { topic: topic.clone(), partition_ids: ids });
    TransactionLogValue {
        producer_id: txn.producer.id,
        previous_producer_id: txn.previous_id,
        next_producer_id: txn.next_id,
        producer_epoch: txn.producer.epoch,
        transaction_timeout_ms: txn.timeout_ms,
        transaction_status: txn.state as i8,
        transaction_partitions: (txn.state != TxnState::Empty).then(|| partitions.collect()),
        transaction_last_update_timestamp_ms: txn.updated_ms,
        transaction_start_timestamp_ms: txn.started_ms,
        client_transaction_version: if txn.bumps_epoch { EPOCH_BUMP_TXN_VERSION } else { 0 },
    }
}

/// Converts a stored value. Returns `None` for a transaction state that is never persisted.
fn from_message(message: &TransactionLogValue) -> Option<Txn> {
    let topics = message.transaction_partitions.iter().flatten();
    let partitions = topics.flat_map(|topic| {
        let name = own(&topic.topic);
        topic.partition_ids.iter().map(move |partition| (name.clone(), *partition))
    });
    Some(Txn {
        producer: ProducerEpoch { id: message.producer_id, epoch: message.producer_epoch },
        previous_id: message.previous_producer_id,
        next_id: message.next_producer_id,
        last_epoch: -1,
        timeout_ms: message.transaction_timeout_ms,
        state: TxnState::from_id(message.transaction_status)?,
        partitions: partitions.collect(),
        updated_ms: message.transaction_last_update_timestamp_ms,
        started_ms: message.transaction_start_timestamp_ms,
        bumps_epoch: message.client_transaction_version >= EPOCH_BUMP_TXN_VERSION,
    })
}
