//! InitProducerId (key 22): allocates a producer id and epoch.
//!
//! Version 3 can bump the epoch of an existing id (KIP-360). Version 6, still unstable, adds two-phase commit
//! (KIP-939).

use bytestring::ByteString;

use crate::wire::Message;

/// Requests a producer id. With a transactional id, also fences its previous producer.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = InitProducerId, versions = "0-6", flexible = "2+")]
pub struct InitProducerIdRequest {
    /// The transactional id; null without transactions.
    pub transactional_id: Option<ByteString>,
    /// How long a transaction may stay open, ms.
    pub transaction_timeout_ms: i32,
    /// The current producer id, or -1 for a new producer.
    #[field(versions = "3+", default = "-1")]
    pub producer_id: i64,
    /// The current producer epoch, or -1 for a new producer.
    #[field(versions = "3+", default = "-1")]
    pub producer_epoch: i16,
    /// Whether the producer takes part in a two-phase commit (KIP-939).
    #[field(versions = "6+")]
    pub enable_2pc: bool,
    /// Whether to keep a prepared transaction instead of aborting it (KIP-939).
    #[field(versions = "6+")]
    pub keep_prepared_txn: bool,
}

/// The producer id and epoch.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = InitProducerId, versions = "0-6", flexible = "2+")]
pub struct InitProducerIdResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Id of the producer, -1 for none.
    #[field(default = "-1")]
    pub producer_id: i64,
    /// Epoch of the producer, -1 for none.
    pub producer_epoch: i16,
    /// Producer id of a transaction that is kept, -1 if there is none.
    #[field(versions = "6+", default = "-1")]
    pub ongoing_txn_producer_id: i64,
    /// Producer epoch of a transaction that is kept, -1 if there is none.
    #[field(versions = "6+", default = "-1")]
    pub ongoing_txn_producer_epoch: i16,
}
