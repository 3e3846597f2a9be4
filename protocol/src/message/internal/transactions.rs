//! The `__transaction_state` records: the coordinator's state for each transactional id.

use bytestring::ByteString;

use crate::wire::Message;

/// Key of a transactional id.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0")]
pub struct TransactionLogKey {
    /// The transactional id.
    pub transactional_id: ByteString,
}

/// The latest transaction of a transactional id. A tombstone deletes the id.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0-1", flexible = "1+")]
pub struct TransactionLogValue {
    /// Id of the producer.
    pub producer_id: i64,
    /// The previous producer id, or -1.
    #[field(versions = "1+", tag = 0, default = "-1")]
    pub previous_producer_id: i64,
    /// The producer id to use after this transaction, or -1 if unchanged.
    #[field(versions = "1+", tag = 1, default = "-1")]
    pub next_producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// The transaction timeout in ms.
    pub transaction_timeout_ms: i32,
    /// The code of the transaction state.
    pub transaction_status: i8,
    /// The partitions of the transaction, by topic; null for none.
    pub transaction_partitions: Option<Vec<PartitionsSchema>>,
    /// When the id was last used, ms since the epoch.
    pub transaction_last_update_timestamp_ms: i64,
    /// When the transaction started, in ms since the epoch; -1 if there was none.
    pub transaction_start_timestamp_ms: i64,
    /// The client's transaction protocol version. Version 2 bumps the epoch for each transaction (KIP-890).
    #[field(versions = "1+", tag = 2)]
    pub client_transaction_version: i16,
}

/// One of [`TransactionLogValue::transaction_partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionsSchema {
    /// Name of the topic.
    pub topic: ByteString,
    /// Indexes of the partitions.
    pub partition_ids: Vec<i32>,
}
