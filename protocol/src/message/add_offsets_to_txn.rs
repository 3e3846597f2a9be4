//! AddOffsetsToTxn (key 25): adds a group's offsets to a transaction.

use bytestring::ByteString;

use crate::wire::Message;

/// Adds the group's `__consumer_offsets` partition to a transaction.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddOffsetsToTxn, versions = "0-4", flexible = "3+")]
pub struct AddOffsetsToTxnRequest {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// Id of the group.
    pub group_id: ByteString,
}

/// The result of AddOffsetsToTxn.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddOffsetsToTxn, versions = "0-4", flexible = "3+")]
pub struct AddOffsetsToTxnResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
