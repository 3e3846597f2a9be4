//! Transaction coordinator requests and responses.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytestring::ByteString;
use goatq_runtime::resources::Holder;
use goatq_storage::transaction::{ProducerEpoch, TxnEnd};

use super::error::TxnError;
use super::state::{EndRequest, TopicPartition, Txn, TxnState};

/// InitProducerId, from a producer that is starting or recovering from an error.
#[derive(Debug, Clone)]
pub struct InitRequest {
    pub holder: Holder,
    pub id: ByteString,
    pub timeout_ms: i32,
    /// The id and epoch of a recovering producer.
    pub previous: Option<ProducerEpoch>,
    /// A newly allocated producer id, if the shard requested one.
    pub new_producer_id: Option<i64>,
}

/// Partitions to add to, or verify in, a producer's transaction.
#[derive(Debug, Clone)]
pub struct AddRequest {
    pub id: ByteString,
    pub producer: ProducerEpoch,
    pub partitions: Vec<TopicPartition>,
    /// Whether the producer bumps its epoch on every transaction (transaction version 2).
    pub bumps_epoch: bool,
}

/// The ListTransactions filter.
#[derive(Debug, Clone, Default)]
pub struct TxnFilter {
    /// Empty for all.
    pub states: BTreeSet<TxnState>,
    /// Empty for all.
    pub producers: Arc<BTreeSet<i64>>,
    /// Matches only transactions that have run longer than this.
    pub longer_than_ms: Option<i64>,
    /// Matches only transactions that last changed by this time.
    pub updated_by_ms: Option<i64>,
}

/// A request to a transaction coordinator shard.
#[derive(Debug, Clone)]
pub enum TxnRequest {
    /// InitProducerId.
    Init(InitRequest),
    /// AddPartitionsToTxn, AddOffsetsToTxn.
    Add(AddRequest),
    /// Checks whether partitions are in the transaction.
    Verify(AddRequest),
    /// EndTxn.
    End { id: ByteString, end: EndRequest },
    /// DescribeTransactions for one transactional id.
    Describe(ByteString),
    /// ListTransactions.
    List(TxnFilter),
    /// The marker sender for `epoch` waits for prepared transactions with a sequence number above `after`.
    NextPrepared { epoch: i32, after: u64 },
    /// All markers have been written for the transaction with this sequence number.
    MarkersWritten { id: ByteString, number: u64 },
    /// Completes once a write without effect is committed.
    ConfirmLeadership,
}

/// A transaction in PrepareCommit or PrepareAbort, awaiting its markers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreparedTxn {
    /// Sequence number, increasing for as long as the shard stays loaded.
    pub number: u64,
    pub id: ByteString,
    pub end: TxnEnd,
    pub started_ms: i64,
    /// The timestamp of all its markers, whichever coordinator sends them.
    pub decided_ms: i64,
    pub partitions: Vec<TopicPartition>,
}

/// A ListTransactions entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedTxn {
    pub id: ByteString,
    pub producer_id: i64,
    pub state: TxnState,
}

/// A response from a transaction coordinator shard.
#[derive(Debug)]
pub enum TxnResponse {
    /// The producer id and epoch to use next.
    Producer(Result<ProducerEpoch, TxnError>),
    /// The caller must allocate a producer id and resend the request.
    NeedsProducerId,
    /// A single result for all the partitions being added.
    Added(Result<(), TxnError>),
    /// Whether each partition is in the transaction.
    Verified(Result<Vec<bool>, TxnError>),
    Described(Option<Box<Txn>>),
    Listed(Vec<ListedTxn>),
    /// Empty only if the requesting marker sender has been superseded.
    Prepared(Vec<PreparedTxn>),
    Completed,
}

impl TxnResponse {
    /// Returns whether the response makes the producer give up.
    pub fn is_fatal(&self) -> bool {
        match self {
            Self::Producer(Err(error)) | Self::Added(Err(error)) | Self::Verified(Err(error)) => {
                matches!(error, TxnError::UnknownProducer | TxnError::Fenced | TxnError::InvalidState)
            }
            Self::Verified(Ok(included)) => included.contains(&false),
            _ => false,
        }
    }
}
