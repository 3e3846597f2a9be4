//! What is asked of transactions and what is answered.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;

use super::error::TxnError;
use super::state::{EndRequest, TopicPartition, Txn, TxnState};
use crate::partition::{ProducerEpoch, TxnEnd};

/// A producer begins, or goes on after an error.
#[derive(Debug, Clone)]
pub(crate) struct InitRequest {
    pub(crate) id: ByteString,
    pub(crate) timeout_ms: i32,
    /// What it was, if it goes on.
    pub(crate) was: Option<ProducerEpoch>,
    /// A producer id that nobody has had.
    pub(crate) fresh: Option<i64>,
}

/// Partitions for the transaction of a producer.
#[derive(Debug, Clone)]
pub(crate) struct AddRequest {
    pub(crate) id: ByteString,
    pub(crate) producer: ProducerEpoch,
    pub(crate) partitions: Vec<TopicPartition>,
    /// The producer has an epoch for each transaction.
    pub(crate) bumps: bool,
}

/// Which transactions are listed.
#[derive(Debug, Clone, Default)]
pub(crate) struct TxnFilter {
    /// Empty for all.
    pub(crate) states: BTreeSet<TxnState>,
    /// Empty for all.
    pub(crate) producers: Arc<BTreeSet<i64>>,
    /// Only those that have run for longer.
    pub(crate) longer_than_ms: Option<i64>,
}

/// What is asked.
#[derive(Debug, Clone)]
pub(crate) enum TxnRequest {
    /// InitProducerId.
    Init(InitRequest),
    /// AddPartitionsToTxn, AddOffsetsToTxn.
    Add(AddRequest),
    /// Whether partitions are in the transaction.
    Verify(AddRequest),
    /// EndTxn.
    End { id: ByteString, end: EndRequest },
    /// DescribeTransactions, for one.
    Describe(ByteString),
    /// ListTransactions.
    List(TxnFilter),
    /// The courier of the shard in this epoch waits for transactions that are to get their markers, beyond the one with this number.
    NextEndings { epoch: i32, after: u64 },
    /// The transaction of this number has all its markers.
    Ended { id: ByteString, number: u64 },
}

/// A transaction that is to get its markers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ending {
    /// Grows from one to the next, while the shard is loaded.
    pub(crate) number: u64,
    pub(crate) id: ByteString,
    pub(crate) end: TxnEnd,
    pub(crate) partitions: Vec<TopicPartition>,
}

/// A transaction in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedTxn {
    pub(crate) id: ByteString,
    pub(crate) producer_id: i64,
    pub(crate) state: TxnState,
}

/// What is answered.
#[derive(Debug)]
pub(crate) enum TxnResponse {
    /// Who the producer is from now on.
    Producer(Result<ProducerEpoch, TxnError>),
    /// Ask again with a fresh one.
    NeedsProducerId,
    /// The partitions are in the transaction; what is wrong with all of them.
    Added(Result<(), TxnError>),
    /// Whether each partition is in the transaction.
    Verified(Result<Vec<bool>, TxnError>),
    Described(Option<Box<Txn>>),
    Listed(Vec<ListedTxn>),
    /// At least one, unless somebody else waits for them now.
    Endings(Vec<Ending>),
    Ended,
}
