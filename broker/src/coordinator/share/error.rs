//! What can be wrong with a question about the state of a share group's partition.

use crate::coordinator::runtime::shard::{CallError, Trouble};

/// Why it was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ShareStateError {
    /// The group coordinator has not had it begun.
    #[error("The group has not begun with this partition.")]
    NotBegun,
    /// The partition has a later leader.
    #[error("The partition has a later leader.")]
    FencedLeader,
    /// The group has begun anew since.
    #[error("The offsets of the group were set since.")]
    FencedState,
    /// There is no such partition.
    #[error("This server does not host this topic-partition.")]
    UnknownPartition,
    /// More ranges of records than a leader may give out.
    #[error("There is more to remember than there can be.")]
    TooMuch,
    /// The request names a partition below 0.
    #[error("The partition index must not be negative.")]
    NegativePartition,
    /// A state batch cannot describe records of a log.
    #[error("A state batch needs non-negative offsets in ascending order and delivery state 0, 2 or 4.")]
    InvalidBatch,
    /// This node does not coordinate it.
    #[error("This is not the correct coordinator.")]
    NotCoordinator,
    /// This node may not ask.
    #[error("Only brokers may ask this.")]
    Denied,
    /// Ask again soon.
    #[error("The coordinator is loading.")]
    Loading,
    /// Ask again later.
    #[error("The coordinator is not available.")]
    NotAvailable,
    /// An answer of the wrong kind.
    #[error("The state could not be stored.")]
    Unexpected,
}

impl From<CallError> for ShareStateError {
    fn from(error: CallError) -> Self {
        match error.trouble() {
            Trouble::NotCoordinator => Self::NotCoordinator,
            Trouble::Loading => Self::Loading,
            Trouble::NotAvailable => Self::NotAvailable,
            Trouble::Unexpected => Self::Unexpected,
        }
    }
}
