//! DescribeTransactions (key 65): the state of transactions (KIP-664).

use bytestring::ByteString;

use crate::wire::Message;

/// Describes transactions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeTransactions, versions = "0", flexible = "0+")]
pub struct DescribeTransactionsRequest {
    /// The transactional ids.
    pub transactional_ids: Vec<ByteString>,
}

/// The transactions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeTransactions, versions = "0", flexible = "0+")]
pub struct DescribeTransactionsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The transactions.
    pub transaction_states: Vec<TransactionState>,
}

/// One of [`DescribeTransactionsResponse::transaction_states`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TransactionState {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Name of the state, e.g. `Ongoing`.
    pub transaction_state: ByteString,
    /// The transaction timeout in ms.
    pub transaction_timeout_ms: i32,
    /// When the transaction started, in ms since the epoch; -1 if it has not.
    pub transaction_start_time_ms: i64,
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// The transaction's partitions that have no commit or abort marker yet, by topic.
    pub topics: Vec<TopicData>,
}

/// One of [`TransactionState::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TopicData {
    /// Name of the topic.
    pub topic: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}
