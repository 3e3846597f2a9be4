//! ListTransactions (key 66): lists the transactions that a broker coordinates (KIP-664).
//!
//! Version 1 filters by duration (KIP-994), and version 2 by transactional id pattern (KIP-1152).

use bytestring::ByteString;

use crate::wire::Message;

/// Lists transactions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListTransactions, versions = "0-2", flexible = "0+")]
pub struct ListTransactionsRequest {
    /// The transaction states to list; empty for all.
    pub state_filters: Vec<ByteString>,
    /// The producer ids to list; empty for all.
    pub producer_id_filters: Vec<i64>,
    /// Lists only transactions that have run longer than this many ms; negative for all.
    #[field(versions = "1+", default = "-1")]
    pub duration_filter: i64,
    /// Lists only transactional ids that match this regular expression (RE2); null or empty for all.
    #[field(versions = "2+")]
    pub transactional_id_pattern: Option<ByteString>,
}

/// The transactions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ListTransactions, versions = "0-2", flexible = "0+")]
pub struct ListTransactionsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The requested states that the coordinator does not recognize.
    pub unknown_state_filters: Vec<ByteString>,
    /// The transactions.
    pub transaction_states: Vec<TransactionState>,
}

/// One of [`ListTransactionsResponse::transaction_states`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TransactionState {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Id of the producer.
    pub producer_id: i64,
    /// Name of the state, e.g. `Ongoing`.
    pub transaction_state: ByteString,
}
