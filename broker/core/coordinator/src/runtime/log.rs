//! The log interface used by coordinators.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use goatq_storage::log::Batches;
use goatq_storage::transaction::{TxnEnd, VerificationGuard};

/// The reason records were not committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Another node, or a later epoch of this one, leads the partition.
    #[error("this node does not lead the partition in this epoch")]
    NotLeader,
    /// The batch is larger than the topic allows.
    #[error("the records are too large for one batch")]
    TooLarge,
    /// The transactional producer was fenced by a newer epoch, or its transaction has ended.
    #[error("the producer was fenced, or the transaction has ended")]
    ProducerFenced,
    /// A newer transaction coordinator has written a marker for this producer.
    #[error("fenced by a newer transaction coordinator")]
    CoordinatorFenced,
    /// The log directory refuses writes.
    #[error("the log directory failed")]
    Storage,
    /// The records were appended but not committed in time. They may still commit.
    #[error("timed out waiting for the write to commit")]
    TimedOut,
}

/// Why a log could not be replayed.
#[derive(Debug, thiserror::Error)]
#[error("the log cannot be read: {0}")]
pub struct LogReadError(pub String);

/// The right to append to a [`CoordinatorLog`] now. Keep it only while handling one event.
pub trait LogPermit: Send {
    /// Synchronously appends one batch and returns the base offset the log assigned. With an `admission`, the batch may
    /// start a transaction.
    ///
    /// # Errors
    /// See [`WriteError`]. Nothing is appended on error.
    fn append(&self, batch: Bytes, admission: Option<VerificationGuard>, now_ms: i64) -> Result<i64, WriteError>;

    /// Synchronously appends a transaction marker and returns its offset.
    ///
    /// # Errors
    /// See [`WriteError`]. Nothing is appended on error.
    fn end_transaction(&self, end: &TxnEnd, now_ms: i64) -> Result<i64, WriteError>;
}

/// One partition that this node leads in one epoch. Implemented over the node's partitions, and in memory for tests.
pub trait CoordinatorLog: Send + Sync + 'static {
    /// Returns a permit, or `None` while the log is paused, as at the end of a move between log directories.
    fn try_permit(self: Arc<Self>) -> Option<Box<dyn LogPermit>>;

    /// Waits for a permit.
    fn permit(self: Arc<Self>) -> BoxFuture<'static, Box<dyn LogPermit>>;

    /// Returns the log start offset.
    fn start_offset(&self) -> i64;

    /// Returns the log end offset.
    fn end_offset(&self) -> i64;

    /// Returns the high watermark. It stops when the epoch ends, because a later leader may commit other records.
    fn high_watermark(&self) -> i64;

    /// Completes when everything below `end` is committed. Fails when this node stops leading in this epoch.
    fn committed(&self, end: i64) -> BoxFuture<'_, Result<(), WriteError>>;

    /// Reads about `max_bytes` of committed batches, starting with the one containing `offset`. The result continues
    /// past that offset, which must be below the high watermark.
    fn read(&self, offset: i64, max_bytes: usize) -> BoxFuture<'_, Result<Batches, LogReadError>>;

    /// Returns the maximum batch size in bytes.
    fn max_batch_bytes(&self) -> usize;
}
