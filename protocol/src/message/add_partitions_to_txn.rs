//! AddPartitionsToTxn (key 24): adds partitions to a transaction.
//!
//! Clients use versions 0 to 3, for one transaction. Brokers use version 4 and later, which batches transactions and
//! can verify partitions without adding them (KIP-890).

use bytestring::ByteString;

use crate::wire::Message;

/// Adds partitions to transactions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddPartitionsToTxn, versions = "0-5", flexible = "3+")]
pub struct AddPartitionsToTxnRequest {
    /// The transactions.
    #[field(versions = "4+")]
    pub transactions: Vec<AddPartitionsToTxnTransaction>,
    /// The transactional id.
    #[field(versions = "0-3")]
    pub v3_and_below_transactional_id: ByteString,
    /// The producer id.
    #[field(versions = "0-3")]
    pub v3_and_below_producer_id: i64,
    /// The producer epoch.
    #[field(versions = "0-3")]
    pub v3_and_below_producer_epoch: i16,
    /// The partitions to add, by topic.
    #[field(versions = "0-3")]
    pub v3_and_below_topics: Vec<AddPartitionsToTxnTopic>,
}

/// One of [`AddPartitionsToTxnRequest::transactions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AddPartitionsToTxnTransaction {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// Whether to only check that the partitions are in the transaction, without adding them.
    pub verify_only: bool,
    /// The partitions, by topic.
    pub topics: Vec<AddPartitionsToTxnTopic>,
}

/// Partitions of one topic.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AddPartitionsToTxnTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AddPartitionsToTxn, versions = "0-5", flexible = "3+")]
pub struct AddPartitionsToTxnResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success.
    #[field(versions = "4+")]
    pub error_code: i16,
    /// The transactions.
    #[field(versions = "4+")]
    pub results_by_transaction: Vec<AddPartitionsToTxnResult>,
    /// The results by topic.
    #[field(versions = "0-3")]
    pub results_by_topic_v3_and_below: Vec<AddPartitionsToTxnTopicResult>,
}

/// One of [`AddPartitionsToTxnResponse::results_by_transaction`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AddPartitionsToTxnResult {
    /// Transactional id.
    pub transactional_id: ByteString,
    /// The topics.
    pub topic_results: Vec<AddPartitionsToTxnTopicResult>,
}

/// The partitions of one topic.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AddPartitionsToTxnTopicResult {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub results_by_partition: Vec<AddPartitionsToTxnPartitionResult>,
}

/// One of [`AddPartitionsToTxnTopicResult::results_by_partition`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AddPartitionsToTxnPartitionResult {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub partition_error_code: i16,
}
