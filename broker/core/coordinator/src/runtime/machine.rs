//! The interface between a coordinator and the runtime: a state machine that turns events into effects.

use std::time::Duration;

use bytes::Bytes;
use goatq_storage::transaction::TxnWriter;

use super::log::WriteError;

/// Identifies a call awaiting its response. Unique for as long as the shard stays loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// The time of an event on both clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time, for deadlines.
    pub monotonic: Duration,
    /// Milliseconds since the Unix epoch, for record timestamps and retention.
    pub wall_ms: i64,
    /// How far expiry stays behind `wall_ms`, or `None` if nothing may expire.
    pub expiry_delay_ms: Option<i64>,
}

impl Now {
    /// Returns the time that decides whether something has expired.
    pub fn expiry_ms(&self) -> Option<i64> {
        Some(self.wall_ms.saturating_sub(self.expiry_delay_ms?))
    }
}

/// A replayed record's position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Offset of the record.
    pub offset: i64,
    /// The wall time at which the record was written.
    pub timestamp_ms: i64,
    /// The producer id, if the record is transactional. It then takes effect when the transaction commits.
    pub producer_id: Option<i64>,
}

/// A serialized record. A `None` value is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EncodedRecord {
    /// Key with its version prefix.
    pub key: Bytes,
    /// Value with its version prefix.
    pub value: Option<Bytes>,
}

/// An error encoding or decoding a record.
#[derive(Debug, thiserror::Error)]
#[error("{what}: {why}")]
pub struct RecordError {
    /// The part of the record that failed.
    pub(crate) what: &'static str,
    /// The underlying error.
    pub(crate) why: String,
}

/// When a response may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// Immediately, because the response does not depend on the log.
    Now,
    /// Once the event's records are appended, without waiting for commit.
    Appended,
    /// Once all records appended so far, including this event's, are committed.
    Committed,
}

/// A timer update.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TimerChange<T> {
    /// Fires once at this monotonic time, replacing any timer with the same key.
    Set(T, Duration),
    /// Cancels the timer.
    Cancel(T),
}

/// Long work on a snapshot of a machine's state. Its result returns to the machine as a request without a caller.
pub(crate) type Job<R> = Box<dyn FnOnce() -> R + Send>;

/// The effects of one event. The runtime applies them in order: timers, records (append, then replay), responses.
pub struct Effects<M: StateMachine + ?Sized> {
    /// Written atomically as one batch, unless `divisible` is set.
    pub records: Vec<M::Record>,
    /// Whether the records may be split across batches if one would be too large.
    pub(crate) divisible: bool,
    /// Writes the records in this producer's transaction, so they take effect when it commits.
    pub(crate) transaction: Option<TxnWriter>,
    /// Handed to [`StateMachine::on_written`] when the records are committed or known to have failed.
    pub(crate) written: Option<M::Written>,
    /// Responses to calls. Those that depend on the write become errors if the append fails.
    pub replies: Vec<(CallId, M::Response, Release)>,
    /// Timer updates.
    pub(crate) timers: Vec<TimerChange<M::Timer>>,
    /// Runs in the background, even if the append fails. The machine must bound its unfinished jobs.
    pub(crate) job: Option<Job<M::Request>>,
}

impl<M: StateMachine> Default for Effects<M> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            divisible: false,
            transaction: None,
            written: None,
            replies: Vec::new(),
            timers: Vec::new(),
            job: None,
        }
    }
}

/// A coordinator's logic for one partition of its topic. It is pure: time is passed in and effects are returned.
///
/// A machine has two kinds of state. *Durable* state changes only in [`replay`](Self::replay) and
/// [`replay_transaction_end`](Self::replay_transaction_end), so it always equals a replay of the log. *Volatile* state
/// (sessions, pending calls, a rebalance in progress) changes in event handlers and is reset on load.
pub trait StateMachine: Send + 'static {
    /// A client request.
    type Request: Send;
    /// The response to a request.
    type Response: Send + 'static;
    /// A decoded log record.
    type Record: Send;
    /// A timer key. The machine must bound the number of live keys.
    type Timer: Ord + Clone + Send;
    /// A token identifying the work to do when a write completes.
    type Written: Send;

    /// Handles a request. The response may be in these effects or in those of any later event.
    fn on_request(&mut self, call: CallId, request: Self::Request, now: Now) -> Effects<Self>;

    /// Handles an expired timer.
    fn on_timer(&mut self, timer: Self::Timer, now: Now) -> Effects<Self>;

    /// Handles the result of the write tagged with `token`. After a timeout, the records may still commit.
    fn on_written(&mut self, token: Self::Written, result: Result<(), WriteError>, now: Now) -> Effects<Self>;

    /// Called once the whole log has been replayed, before any other event.
    fn on_loaded(&mut self, now: Now) -> Effects<Self>;

    /// Applies a record to the durable state, during load and immediately after each append.
    fn replay(&mut self, at: Position, record: Self::Record);

    /// Applies the transaction marker at offset `at`, committing or discarding the producer's pending records.
    fn replay_transaction_end(&mut self, at: i64, producer_id: i64, committed: bool);

    /// Reports the high watermark. Called before each request and before records are replayed.
    fn on_committed(&mut self, _high_watermark: i64) {}

    /// Encodes a record for the log.
    ///
    /// # Errors
    /// Fails if a field exceeds the format's length limit.
    fn encode(record: &Self::Record) -> Result<EncodedRecord, RecordError>;

    /// Decodes a log record. Returns `None` for types unknown to this version, which are skipped.
    ///
    /// # Errors
    /// Fails if a record of a known type is corrupt.
    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Self::Record>, RecordError>;
}
