//! EndTxn (key 26): commits or aborts a transaction.
//!
//! Version 5 bumps the producer epoch after each transaction and returns the new one (KIP-890).

use bytestring::ByteString;

use crate::wire::Message;

/// Commits or aborts a transaction.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = EndTxn, versions = "0-5", flexible = "3+")]
pub struct EndTxnRequest {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// True to commit, false to abort.
    pub committed: bool,
}

/// The result of EndTxn.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = EndTxn, versions = "0-5", flexible = "3+")]
pub struct EndTxnResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The producer id for the next transaction, or -1.
    #[field(versions = "5+", default = "-1")]
    pub producer_id: i64,
    /// The producer epoch for the next transaction, or -1.
    #[field(versions = "5+", default = "-1")]
    pub producer_epoch: i16,
}
