//! What can be wrong with a request to a transaction, in the coordinator's own words.

use crate::coordinator::runtime::shard::{CallError, Trouble};

/// Why a request about a transaction was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TxnError {
    /// The transactional id is the empty string.
    #[error("the transactional id is empty")]
    EmptyId,
    /// The transactional id has another producer, or none.
    #[error("the transactional id does not have this producer id")]
    UnknownProducer,
    /// The producer was replaced by a newer one, or its transaction took too long.
    #[error("there is a newer producer with the same transactional id")]
    Fenced,
    /// The transaction before is still being ended; ask again.
    #[error("the last transaction is still being ended")]
    Concurrent,
    /// What is asked does not fit the state of the transaction.
    #[error("the transaction is in another state")]
    InvalidState,
    /// The partition is not part of the transaction: it can only be aborted.
    #[error("the partition is not part of the transaction")]
    NotInTransaction,
    /// The partition does not exist.
    #[error("the partition does not exist")]
    UnknownPartition,
    /// The transactional id is not known.
    #[error("the transactional id is not known")]
    NotFound,
    /// This node does not coordinate the transactional id.
    #[error("this node does not coordinate the transactional id")]
    NotCoordinator,
    /// The coordinator loads, or has too much to do; ask again later.
    #[error("the coordinator is loading")]
    Loading,
    /// The coordinator cannot act at present.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// Larger than the coordinator can store, or an answer of the wrong kind: not the client's fault to mend.
    #[error("the request could not be stored")]
    Unexpected,
}

impl From<CallError> for TxnError {
    fn from(error: CallError) -> Self {
        match error.trouble() {
            Trouble::NotCoordinator => Self::NotCoordinator,
            Trouble::Loading => Self::Loading,
            Trouble::NotAvailable => Self::NotAvailable,
            Trouble::Unexpected => Self::Unexpected,
        }
    }
}
