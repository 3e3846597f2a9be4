//! QueueMessages: takes and settles a queue's records on their leader, without a session.
//!
//! The broker that serves an SQS request sends it for that request's user. `goatq queue` sends it for what
//! ShareAcknowledge cannot say.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_041;

/// Locks and returns records of the first partition that has any. It does not wait for more.
pub const RECEIVE: i8 = 0;
/// Responds once a partition may have a record to receive. It takes none.
pub const WAIT: i8 = 1;
/// Applies `changes` in one partition.
pub const CHANGE: i8 = 2;
/// Counts the unfinished records.
pub const COUNT: i8 = 3;
/// Finishes all records, also those that workers hold.
pub const PURGE: i8 = 4;
/// Notes `exit` for the dead letter that a locked record may become. The one change names the record and its holder.
/// Release 0.4 refuses it.
pub const NOTE_EXIT: i8 = 5;

/// How the command of a failed job has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobExit {
    Status(u8),
    Signal(u8),
    TimedOut,
}

impl JobExit {
    pub fn from_code(code: i16) -> Option<Self> {
        match code.to_be_bytes() {
            [1, status] => Some(Self::Status(status)),
            [2, signal] => Some(Self::Signal(signal)),
            [3, 0] => Some(Self::TimedOut),
            _ => None,
        }
    }

    pub fn code(self) -> i16 {
        i16::from_be_bytes(match self {
            Self::Status(status) => [1, status],
            Self::Signal(signal) => [2, signal],
            Self::TimedOut => [3, 0],
        })
    }
}

impl fmt::Display for JobExit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(status) => write!(f, "exit status: {status}"),
            Self::Signal(signal) => write!(f, "signal: {signal}"),
            Self::TimedOut => f.write_str("timed out"),
        }
    }
}

/// The header of a dead letter that has its [`JobExit`].
pub const EXIT_HEADER: &str = "__dlq.errors.exit";

/// What a [`LockChange`] does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockAction {
    /// Ends the lock this long from now.
    Extend(Duration),
    /// Finishes the record.
    Delete,
    /// Takes back a delivery that never reached its worker.
    Revoke,
}

impl LockAction {
    pub fn from_lock_ms(lock_ms: i64) -> Self {
        match lock_ms {
            -1 => Self::Delete,
            -2 => Self::Revoke,
            _ => Self::Extend(Duration::from_millis(lock_ms.try_into().unwrap_or(0))),
        }
    }

    pub fn lock_ms(self) -> i64 {
        match self {
            Self::Delete => -1,
            Self::Revoke => -2,
            Self::Extend(duration) => duration.as_millis().try_into().unwrap_or(i64::MAX),
        }
    }
}

/// The outcomes of a change.
pub const APPLIED: i8 = 0;
/// The record has no lock to change.
pub const NOT_LOCKED: i8 = 1;
/// The record is ordered by key, and another worker holds it.
pub const HELD_BY_OTHER: i8 = 2;

/// The most records that one request receives or changes.
pub const MAX_RECORDS: usize = 10;

#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReceiveTerms {
    /// Identifies the locks in later changes.
    pub holder: i64,
    /// Whether the holder gets its locked records again, if it has any.
    pub is_repeatable: bool,
    /// Whether the holder takes several records of a key, which it processes in order.
    pub keeps_order: bool,
    pub max_records: i32,
    pub max_bytes: i32,
    /// With 0, the records count a delivery and are available again at once.
    pub lock_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct LockChange {
    pub offset: i64,
    pub holder: i64,
    /// A [`LockAction`].
    pub lock_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10041", flexible = "10041+")]
pub struct QueueMessagesRequest {
    pub operation: i8,
    pub group: ByteString,
    pub topic_id: Uuid,
    pub partitions: Vec<i32>,
    pub terms: ReceiveTerms,
    pub changes: Vec<LockChange>,
    /// A [`JobExit`].
    #[field(tag = 0, default = "0")]
    pub exit: i16,
    /// Whether the sender has reserved only `terms.max_bytes`, so that even the first record must fit.
    #[field(tag = 1, default = "false")]
    pub is_reserved: bool,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeliveredRecord {
    pub offset: i64,
    pub deliveries: i16,
    pub first_received_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10041", flexible = "10041+")]
pub struct QueueMessagesResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The partition of the records.
    pub partition: i32,
    pub delivered: Vec<DeliveredRecord>,
    /// Batches that hold at least the delivered records.
    pub batches: Bytes,
    /// Whether a limit refused the request: that on locks for a receive, or that on how often a queue is purged.
    pub is_limited: bool,
    /// One for each change.
    pub outcomes: Vec<i8>,
    pub visible: i64,
    pub in_flight: i64,
    pub delayed: i64,
    /// The size of the next record, if it exceeds what the sender has reserved.
    #[field(tag = 0, default = "0")]
    pub needed_bytes: i32,
}
