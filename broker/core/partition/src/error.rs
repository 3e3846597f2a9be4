//! Partition errors, one enum per operation. The API handlers map them to error codes.

use goatq_storage::error::{AppendError as LogAppendError, LogError, ReadError};
use goatq_storage::log::ViewError;
use goatq_storage::transaction::ProducerEpoch;

use crate::validate::Refusal;

/// Why a producer's records were not appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// This node does not lead the partition.
    #[error("this node is not the leader of the partition")]
    NotLeader,
    /// Fewer replicas are in sync than the topic demands for `acks=all`.
    #[error("ISR size is {in_sync}, but min.insync.replicas requires {wanted}")]
    NotEnoughReplicas {
        /// The current ISR size.
        in_sync: usize,
        /// `min.insync.replicas`.
        wanted: usize,
    },
    /// The records failed validation.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The batch is transactional, but the producer has no open transaction on this partition. Verify with its
    /// coordinator.
    #[error("the producer has no ongoing transaction on this partition")]
    NotInTransaction {
        /// The batch's producer.
        producer: ProducerEpoch,
        /// Sequence number of the first record.
        sequence: i32,
    },
    /// The log rejected the records or failed.
    #[error(transparent)]
    Log(#[from] LogAppendError),
}

/// Why a follower failed to append the leader's records.
#[derive(Debug, thiserror::Error)]
pub enum ReplicaAppendError {
    /// The batches are corrupt.
    #[error("the leader sent corrupt batches: {0}")]
    Corrupt(String),
    /// The log rejected the records or failed.
    #[error(transparent)]
    Append(#[from] LogAppendError),
    /// The log start offset could not be moved to the leader's.
    #[error(transparent)]
    Log(#[from] LogError),
}

/// Why a coordinator's append was rejected. Nothing was appended.
#[derive(Debug, thiserror::Error)]
pub enum InternalAppendError {
    /// This node does not lead the partition (any more).
    #[error("this node is not the leader of the partition")]
    NotLeader,
    /// The batch is not one well-formed batch, or larger than the topic allows.
    #[error("batch rejected: {0}")]
    Invalid(String),
    /// The producer has a newer epoch, or the transaction has ended.
    #[error("the producer was fenced by a newer epoch, or the transaction has ended")]
    ProducerFenced,
    /// A coordinator with a newer epoch has written a marker for the producer.
    #[error("fenced by a newer coordinator epoch")]
    CoordinatorFenced,
    /// The log directory is full or has failed, the write failed, or too few replicas are in sync to commit it.
    #[error("storage failed: {0}")]
    Storage(String),
}

/// Why a wait for a commit failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    /// Leadership ended or the partition was deleted before the record was committed; it may still survive.
    #[error("this node stopped leading the partition")]
    NotLeader,
    /// The log directory failed: the record will never be acknowledged by this node.
    #[error("the log directory failed")]
    Storage,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum PartitionReadError {
    /// The offset is below the log start or above the log end.
    #[error("offset is outside {start}..={end}")]
    OutOfRange {
        /// First offset of the log.
        start: i64,
        /// End of the log.
        end: i64,
    },
    /// The data on disk is corrupt.
    #[error("{what}")]
    Corrupt {
        /// Base offset of the segment.
        segment: i64,
        /// A description of the corruption.
        what: String,
    },
    /// The disk failed.
    #[error("storage failed: {0}")]
    Storage(String),
}

/// Why this node cannot serve the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LeaderError {
    /// Another node is the leader, or there is no leader.
    #[error("this node is not the leader of the partition")]
    NotLeader,
    /// The client's leader epoch is older than the broker's.
    #[error("the leader epoch of the request is older than the broker's")]
    Fenced,
    /// The client's leader epoch is newer than the broker's.
    #[error("the leader epoch of the request is newer than the broker's")]
    UnknownEpoch,
    /// The log directory failed.
    #[error("the log directory failed")]
    Storage,
}

impl From<AppendError> for InternalAppendError {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NotLeader | AppendError::Log(LogAppendError::Closed) => Self::NotLeader,
            AppendError::NotInTransaction { .. } | AppendError::Log(LogAppendError::InvalidProducerEpoch { .. }) => {
                Self::ProducerFenced
            }
            AppendError::Log(LogAppendError::CoordinatorFenced { .. }) => Self::CoordinatorFenced,
            AppendError::Log(
                error @ (LogAppendError::OutOfSpace
                | LogAppendError::Behind
                | LogAppendError::Poisoned
                | LogAppendError::Io(_)),
            ) => Self::Storage(error.to_string()),
            error @ AppendError::NotEnoughReplicas { .. } => Self::Storage(error.to_string()),
            error => Self::Invalid(error.to_string()),
        }
    }
}

impl From<ViewError> for PartitionReadError {
    fn from(error: ViewError) -> Self {
        ReadError::from(error).into()
    }
}

impl From<ReadError> for PartitionReadError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::OutOfRange { start, end, .. } => Self::OutOfRange { start, end },
            ReadError::Corrupt { segment, .. } => Self::Corrupt { segment, what: error.to_string() },
            error @ ReadError::Io(_) => Self::Storage(error.to_string()),
        }
    }
}
