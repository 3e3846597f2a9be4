//! Errors of a partition log, one enum per operation.

use std::io;

/// The reason an append was rejected. Nothing was appended.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch's base sequence does not follow the producer's last sequence.
    #[error("out-of-order sequence: producer {producer_id} sent sequence {got} at epoch {epoch}, expected {expected}")]
    OutOfOrderSequence {
        /// Producer id of the batch.
        producer_id: i64,
        /// Producer epoch of the batch.
        epoch: i16,
        /// Base sequence of the batch.
        got: i32,
        /// The expected sequence; 0 for a new epoch.
        expected: i32,
    },
    /// The producer was fenced by one with a newer epoch.
    #[error("producer {producer_id} is fenced: it sent epoch {got}, but the current epoch is {current}")]
    InvalidProducerEpoch {
        /// Producer id of the batch.
        producer_id: i64,
        /// Producer epoch of the batch.
        got: i16,
        /// The producer's latest epoch in this log.
        current: i16,
    },
    /// The producer sent a non-transactional batch while it has an open transaction.
    #[error("producer {producer_id} sent a non-transactional batch inside its transaction")]
    InvalidTxnState {
        /// Producer id of the batch.
        producer_id: i64,
    },
    /// The transaction marker comes from a fenced coordinator.
    #[error(
        "transaction marker for producer {producer_id} has coordinator epoch {got}, but the current epoch is \
     {current}"
    )]
    CoordinatorFenced {
        /// Producer id of the marker.
        producer_id: i64,
        /// Coordinator epoch of the marker.
        got: i32,
        /// The newest coordinator epoch seen for this producer.
        current: i32,
    },
    /// The batches of one append do not fit in a segment.
    #[error("append of {size} bytes exceeds the maximum segment size of {limit} bytes")]
    TooLarge {
        /// Size of the append in bytes.
        size: u64,
        /// `segment.bytes`.
        limit: u64,
    },
    /// A batch cannot be stored: it has a negative offset delta, an offset or timestamp out of range, or no records.
    #[error("malformed batch: {0}")]
    Malformed(&'static str),
    /// A replicated batch starts below the log end offset, or its offsets are not increasing.
    #[error("replicated batch starts at offset {got}, below the log end offset {end}")]
    UnexpectedOffset {
        /// Base offset of the batch.
        got: i64,
        /// The log end offset, or the end offset of the previous batch.
        end: i64,
    },
    /// The disk is full or, for client appends, free space is below the reserve. Appends are rejected until space is
    /// freed.
    #[error("disk full")]
    OutOfSpace,
    /// The disk is stalled, so nothing is written.
    #[error("disk is too slow: too much data is waiting to be written")]
    Behind,
    /// An earlier write or sync failed in this log directory, so it accepts no more appends.
    #[error("log directory is offline after an earlier failure")]
    Poisoned,
    /// The log was closed or deleted.
    #[error("the log is closed")]
    Closed,
    /// A file could not be opened or written. A failed write has poisoned the directory.
    #[error("append failed: {0}")]
    Io(#[from] io::Error),
}

/// The reason a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is below the start or beyond the end of the log.
    #[error("offset {offset} is outside {start}..={end}")]
    OutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The log end offset.
        end: i64,
    },
    /// The data at the offset is corrupt.
    #[error("corrupt data at offset {offset}, segment {segment}, position {position}: {reason}")]
    Corrupt {
        /// The requested offset.
        offset: i64,
        /// Base offset of the segment.
        segment: i64,
        /// Byte position of the corruption.
        position: u64,
        /// A description of the corruption.
        reason: String,
    },
    /// An I/O error occurred.
    #[error("read failed: {0}")]
    Io(#[from] io::Error),
}

/// The reason a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory belongs to another incarnation of the topic.
    #[error("partition.metadata has topic ID {found}, expected {expected}")]
    TopicIdMismatch {
        /// The id in the file.
        found: String,
        /// The requested topic ID.
        expected: String,
    },
    /// `partition.metadata` cannot be parsed.
    #[error("partition.metadata: {0}")]
    Metadata(String),
    /// An I/O error occurred.
    #[error("failed to open log: {0}")]
    Io(#[from] io::Error),
}

/// The reason a truncation, retention run, compaction or checkpoint failed.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The new log start offset exceeds the caller's limit (the high watermark).
    #[error("offset {offset} is outside {start}..={end}")]
    OutOfRange {
        /// The requested offset.
        offset: i64,
        /// The log start offset.
        start: i64,
        /// The greatest offset allowed.
        end: i64,
    },
    /// Data that the operation needs is corrupt. Nothing was changed.
    #[error(transparent)]
    Damaged(ReadError),
    /// An earlier write or sync failed in this log directory.
    #[error("log directory is offline after an earlier failure")]
    Poisoned,
    /// The log was closed or deleted.
    #[error("the log is closed")]
    Closed,
    /// An I/O error occurred. A failed write, sync or rename has poisoned the directory, unless the cause was a full
    /// disk.
    #[error("log operation failed: {0}")]
    Io(#[from] io::Error),
}

impl From<ReadError> for LogError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Io(error) => LogError::Io(error),
            other => LogError::Damaged(other),
        }
    }
}
