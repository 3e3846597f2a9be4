//! Transaction coordinator errors.

use crate::runtime::shard::{CallError, CallErrorKind};

/// The reason a transactional request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TxnError {
    /// The transactional id is the empty string.
    #[error("the transactional id is empty")]
    EmptyId,
    /// The transactional id is not mapped to this producer id.
    #[error("the producer id is not assigned to this transactional id")]
    UnknownProducer,
    /// The producer was fenced by a newer instance or by a transaction timeout.
    #[error("there is a newer producer with the same transactional id")]
    Fenced,
    /// The previous transaction is still completing; the client should retry.
    #[error("the previous transaction is still completing")]
    Concurrent,
    /// The request is not valid in the transaction's current state.
    #[error("the operation is invalid in the current transaction state")]
    InvalidState,
    /// The partition was not added to the transaction, which must now be aborted.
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
    /// The coordinator is loading or overloaded; the client should retry.
    #[error("the coordinator is loading")]
    Loading,
    /// The client has no room for another transactional id.
    #[error("the coordinator has no memory for another transactional id")]
    MemoryExhausted,
    /// The coordinator is temporarily unavailable.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// The record is too large to store, or the shard returned the wrong response type. The client cannot correct this.
    #[error("the request could not be stored")]
    Unexpected,
}

impl From<CallError> for TxnError {
    fn from(error: CallError) -> Self {
        match error.kind() {
            CallErrorKind::NotCoordinator => Self::NotCoordinator,
            CallErrorKind::Loading => Self::Loading,
            CallErrorKind::NotAvailable => Self::NotAvailable,
            CallErrorKind::Unexpected => Self::Unexpected,
        }
    }
}
