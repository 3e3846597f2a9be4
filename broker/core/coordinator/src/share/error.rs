//! Share coordinator errors.

use crate::runtime::shard::{CallError, CallErrorKind};

/// The reason a share state request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ShareStateError {
    /// The group coordinator has not initialized the share partition.
    #[error("The share partition is not initialized.")]
    NotInitialized,
    /// The request's leader epoch is stale.
    #[error("The leader epoch is fenced by a newer partition leader.")]
    FencedLeader,
    /// The request's state epoch is stale, because the share partition was reinitialized.
    #[error("The state epoch is fenced because the group's offsets were reset.")]
    FencedState,
    /// There is no such partition.
    #[error("This server does not host this topic-partition.")]
    UnknownPartition,
    /// The state has more batches than a leader can have in flight, or an invalid batch.
    #[error("The share partition's state batches are invalid or exceed the limit.")]
    TooManyBatches,
    /// The request names a partition below 0.
    #[error("The partition index must not be negative.")]
    NegativePartition,
    /// A state batch cannot describe records of a log.
    #[error("A state batch needs non-negative offsets in ascending order and delivery state 0, 2 or 4.")]
    InvalidBatch,
    /// This node is not the share partition's coordinator.
    #[error("This is not the correct coordinator.")]
    NotCoordinator,
    /// The caller lacks the ClusterAction permission.
    #[error("Cluster authorization failed: this inter-broker request requires ClusterAction.")]
    Denied,
    /// The coordinator is loading; retry shortly.
    #[error("The coordinator is loading.")]
    Loading,
    /// The coordinator is unavailable; retry later.
    #[error("The coordinator is not available.")]
    NotAvailable,
    /// An internal error, such as an unexpected response.
    #[error("The state could not be stored.")]
    Unexpected,
}

impl ShareStateError {
    /// Whether the leader's copy of the state is invalid, so that a retry cannot succeed.
    pub fn is_fenced(self) -> bool {
        matches!(self, Self::FencedLeader | Self::FencedState | Self::NotInitialized | Self::UnknownPartition)
    }
}

impl From<CallError> for ShareStateError {
    fn from(error: CallError) -> Self {
        match error.kind() {
            CallErrorKind::NotCoordinator => Self::NotCoordinator,
            CallErrorKind::Loading => Self::Loading,
            CallErrorKind::NotAvailable => Self::NotAvailable,
            CallErrorKind::Unexpected => Self::Unexpected,
        }
    }
}
