//! The state and transitions of one transactional id (KIP-98, KIP-360, KIP-890).
//!
//! Older clients keep their producer epoch until they reinitialize. With transaction version 2, the epoch is bumped at
//! the end of every transaction, so a delayed request can never be mistaken for part of the next one.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;
use goatq_storage::transaction::ProducerEpoch;

use super::error::TxnError;
use crate::own::own;

/// A topic name and partition index.
pub type TopicPartition = (ByteString, i32);

/// No producer id, or no epoch.
const NO_PRODUCER_ID: i64 = -1;
const NO_EPOCH: i16 = -1;
/// The highest epoch issued to a producer. One more is reserved for fencing it.
const MAX_EPOCH: i16 = i16::MAX - 1;

/// Groups partitions by topic.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> BTreeMap<&'a ByteString, Vec<i32>> {
    let mut topics: BTreeMap<&ByteString, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    topics
}

/// The state of the latest transaction. The discriminants are the values stored in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnState {
    /// No transaction has started since the producer was initialized.
    Empty = 0,
    /// Partitions have been added.
    Ongoing = 1,
    /// The commit is decided and markers are being written.
    PrepareCommit = 2,
    /// The abort is decided and markers are being written.
    PrepareAbort = 3,
    /// Committed, with all markers written.
    CompleteCommit = 4,
    /// Aborted, with all markers written.
    CompleteAbort = 5,
}

impl TxnState {
    const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Parses Kafka's name for a state.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Parses a stored state code.
    pub(super) fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as i8 == id)
    }

    /// Returns whether markers are being written.
    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// The state of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Txn {
    pub producer: ProducerEpoch,
    /// The previous producer id, or -1 if none.
    pub(super) previous_id: i64,
    /// The producer id to use once this transaction completes, or -1 if unchanged.
    pub(super) next_id: i64,
    /// The previous epoch, which a retrying client may still send, or -1 if none. Not persisted.
    pub(super) last_epoch: i16,
    pub timeout_ms: i32,
    pub state: TxnState,
    pub partitions: BTreeSet<TopicPartition>,
    /// Wall-clock time of the last update.
    pub(super) updated_ms: i64,
    /// Wall-clock start time, or -1 if no transaction has started.
    pub started_ms: i64,
    /// Whether the producer bumps its epoch on every transaction (transaction version 2).
    pub(super) bumps_epoch: bool,
}

/// The effect of a request on a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Transition {
    /// No change, because the request was already applied.
    Unchanged,
    /// Move to this state.
    To(Box<Txn>),
    /// The caller must allocate a producer id and resend the request.
    NeedsProducerId,
}

/// An EndTxn request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndRequest {
    pub producer: ProducerEpoch,
    /// True to commit, false to abort.
    pub committed: bool,
    /// Whether the client expects a bumped epoch in the response.
    pub bumps_epoch: bool,
    /// A newly allocated producer id, if the shard requested one.
    pub new_producer_id: Option<i64>,
}

impl Txn {
    /// Creates the state for a new transactional id.
    pub(crate) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: ProducerEpoch { id: producer_id, epoch: 0 },
            previous_id: NO_PRODUCER_ID,
            next_id: NO_PRODUCER_ID,
            last_epoch: NO_EPOCH,
            timeout_ms,
            state: TxnState::Empty,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            started_ms: -1,
            bumps_epoch: false,
        }
    }

    /// Returns the producer id and epoch that apply once the transaction completes.
    pub(super) fn next_producer(&self) -> ProducerEpoch {
        if self.next_id == NO_PRODUCER_ID { self.producer } else { ProducerEpoch { id: self.next_id, epoch: 0 } }
    }

    /// Handles InitProducerId. A producer recovering from an error passes its `previous` id and epoch. Any ongoing
    /// transaction is aborted first.
    pub(super) fn init(
        &self,
        timeout_ms: i32,
        previous: Option<ProducerEpoch>,
        new_producer_id: Option<i64>,
        now_ms: i64,
    ) -> Result<Transition, TxnError> {
        let is_known = |previous: ProducerEpoch| {
            previous.id == self.producer.id || (previous.id == self.previous_id && previous.epoch >= MAX_EPOCH)
        };
        if !previous.is_none_or(is_known) {
            return Err(TxnError::Fenced);
        }
        if self.state.is_prepared() {
            return Err(TxnError::Concurrent);
        }
        let epoch = self.producer.epoch;
        if self.state == TxnState::Ongoing {
            // A fenced producer must not abort its successor's transaction.
            let is_older = previous.is_some_and(|previous| previous.id != self.producer.id || previous.epoch < epoch);
            return if is_older { Err(TxnError::Fenced) } else { Ok(Transition::To(Box::new(self.fence(now_ms)))) };
        }
        if let Some(previous) = previous.filter(|previous| previous.epoch != epoch) {
            // The previous epoch is valid after a lost response or a transaction timeout. A new producer instance
            // clears `last_epoch`, which fences it.
            if previous.epoch != self.last_epoch {
                return Err(TxnError::Fenced);
            }
            if epoch <= MAX_EPOCH {
                let is_unchanged = self.state == TxnState::Empty && self.timeout_ms == timeout_ms;
                return Ok(if is_unchanged { Transition::Unchanged } else { self.clone().reset(timeout_ms, now_ms) });
            }
        }
        let mut next = Self { last_epoch: previous.map_or(NO_EPOCH, |previous| previous.epoch), ..self.clone() };
        if epoch < MAX_EPOCH {
            next.producer.epoch += 1;
        } else {
            let Some(id) = new_producer_id else { return Ok(Transition::NeedsProducerId) };
            (next.previous_id, next.producer) = (self.producer.id, ProducerEpoch { id, epoch: 0 });
        }
        Ok(next.reset(timeout_ms, now_ms))
    }

    /// The state after InitProducerId: no transaction, and the requested timeout.
    fn reset(self, timeout_ms: i32, now_ms: i64) -> Transition {
        Transition::To(Box::new(Self {
            state: TxnState::Empty,
            started_ms: -1,
            updated_ms: now_ms,
            timeout_ms,
            ..self
        }))
    }

    /// Aborts the transaction and bumps the epoch to fence the producer. That producer learns the new epoch when it
    /// aborts or reinitializes; a new instance gets the one after.
    pub(super) fn fence(&self, now_ms: i64) -> Self {
        let last_epoch = self.producer.epoch;
        let producer = ProducerEpoch { epoch: last_epoch.saturating_add(1), ..self.producer };
        // Whatever the client's version, the markers have a later epoch than the records. Saying so keeps a repeated
        // marker from aborting the producer's next transaction.
        Self {
            state: TxnState::PrepareAbort,
            bumps_epoch: true,
            producer,
            last_epoch,
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    fn check_producer(&self, producer: ProducerEpoch) -> Result<(), TxnError> {
        if self.state.is_prepared() && producer == self.next_producer() {
            return Err(TxnError::Concurrent);
        }
        if producer.id != self.producer.id {
            return Err(TxnError::UnknownProducer);
        }
        if producer.epoch != self.producer.epoch {
            return Err(TxnError::Fenced);
        }
        if self.state.is_prepared() { Err(TxnError::Concurrent) } else { Ok(()) }
    }

    /// Adds partitions to the transaction, starting one if necessary.
    pub(super) fn add(
        &self,
        producer: ProducerEpoch,
        partitions: &[TopicPartition],
        bumps_epoch: bool,
        now_ms: i64,
    ) -> Result<Transition, TxnError> {
        self.check_producer(producer)?;
        let is_ongoing = self.state == TxnState::Ongoing;
        if is_ongoing && partitions.iter().all(|partition| self.partitions.contains(partition)) {
            return Ok(Transition::Unchanged);
        }
        let mut next = Self { state: TxnState::Ongoing, updated_ms: now_ms, bumps_epoch, ..self.clone() };
        if !is_ongoing {
            next.started_ms = now_ms;
        }
        next.partitions.extend(partitions.iter().map(|(topic, partition)| (own(topic), *partition)));
        Ok(Transition::To(Box::new(next)))
    }

    /// Returns whether each partition is in the transaction.
    pub(super) fn verify(&self, producer: ProducerEpoch, partitions: &[TopicPartition]) -> Result<Vec<bool>, TxnError> {
        self.check_producer(producer)?;
        Ok(partitions.iter().map(|partition| self.partitions.contains(partition)).collect())
    }

    /// Handles EndTxn.
    pub(super) fn end(&self, request: EndRequest, now_ms: i64) -> Result<Transition, TxnError> {
        use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
        let EndRequest { producer, committed, bumps_epoch, .. } = request;
        if bumps_epoch && self.state.is_prepared() && producer == self.next_producer() {
            return Err(TxnError::Concurrent);
        }
        let is_retry = bumps_epoch && self.was_ended_by(producer);
        if producer.id != self.producer.id && !is_retry {
            return Err(TxnError::UnknownProducer);
        }
        let is_current = producer.epoch == self.producer.epoch;
        if !is_retry && !is_current {
            return Err(TxnError::Fenced);
        }
        match (self.state, committed) {
            (Ongoing, _) if is_current => self.prepare(request, now_ms),
            (PrepareCommit, true) | (PrepareAbort, false) => Err(TxnError::Concurrent),
            // The coordinator aborted it in the last epoch, so the producer continues under a new id.
            (CompleteAbort, false) if is_retry && self.producer.epoch > MAX_EPOCH => {
                Self { producer, ..self.clone() }.prepare(request, now_ms)
            }
            (CompleteCommit, true) | (CompleteAbort, false) if is_retry || !bumps_epoch => Ok(Transition::Unchanged),
            // The coordinator aborted it first. An application can recover from being fenced (KAFKA-20785).
            (CompleteAbort, true) if is_retry => Err(TxnError::Fenced),
            // With transaction version 2, Produce adds the partitions, so a client can abort a transaction the
            // coordinator never saw.
            (Empty | CompleteCommit | CompleteAbort, false) if bumps_epoch && !is_retry => {
                self.prepare(request, now_ms)
            }
            _ => Err(TxnError::InvalidState),
        }
    }

    /// Returns whether the last epoch bump ended this producer's transaction, so that its EndTxn is a retry or follows
    /// a timeout. After the maximum epoch, the producer can continue only with a new id.
    fn was_ended_by(&self, producer: ProducerEpoch) -> bool {
        let ProducerEpoch { id, epoch } = self.producer;
        let has_next = producer.id == id && producer.epoch.checked_add(1) == Some(epoch);
        let has_next_id = producer.id == self.previous_id && producer.epoch == MAX_EPOCH && epoch == 0;
        let has_ended = !matches!(self.state, TxnState::Ongoing | TxnState::Empty);
        has_ended && self.bumps_epoch && (has_next || has_next_id)
    }

    fn prepare(&self, request: EndRequest, now_ms: i64) -> Result<Transition, TxnError> {
        let state = if request.committed { TxnState::PrepareCommit } else { TxnState::PrepareAbort };
        let mut next = Self { state, updated_ms: now_ms, bumps_epoch: request.bumps_epoch, ..self.clone() };
        if request.bumps_epoch {
            if self.producer.epoch >= MAX_EPOCH {
                let Some(id) = request.new_producer_id else { return Ok(Transition::NeedsProducerId) };
                next.next_id = id;
            }
            next.last_epoch = self.producer.epoch;
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        if next.partitions.is_empty() {
            next.started_ms = now_ms;
            next = next.complete(now_ms);
        }
        Ok(Transition::To(Box::new(next)))
    }

    /// Completes the transaction once all markers are written.
    pub(super) fn complete(&self, now_ms: i64) -> Self {
        let state = match self.state {
            TxnState::PrepareCommit => TxnState::CompleteCommit,
            _ => TxnState::CompleteAbort,
        };
        let previous_id = if self.next_id == NO_PRODUCER_ID { self.previous_id } else { self.producer.id };
        Self {
            producer: self.next_producer(),
            previous_id,
            next_id: NO_PRODUCER_ID,
            state,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// Asserts that the coordinator may write `next` after this state.
    pub(super) fn debug_assert_precedes(&self, next: &Self) {
        use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
        debug_assert!(
            next.producer.id != self.producer.id || next.producer.epoch >= self.producer.epoch,
            "a producer's epoch only grows: {self:?} to {next:?}"
        );
        match self.state {
            PrepareCommit => debug_assert_eq!(next.state, CompleteCommit, "a decision is final"),
            PrepareAbort => debug_assert_eq!(next.state, CompleteAbort, "a decision is final"),
            Ongoing => {
                debug_assert!(
                    next.state != Empty && next.partitions.is_superset(&self.partitions),
                    "a transaction keeps its partitions until each has a marker: {self:?} to {next:?}"
                );
                debug_assert!(
                    !(next.state.is_prepared() && next.bumps_epoch)
                        || next.producer.epoch == self.producer.epoch.saturating_add(1),
                    "markers of version 2 have a higher epoch than their records: {self:?} to {next:?}"
                );
            }
            Empty | CompleteCommit | CompleteAbort => {
                debug_assert!(
                    !matches!(next.state, PrepareCommit | CompleteCommit),
                    "only an open transaction commits: {self:?} to {next:?}"
                );
            }
        }
    }

    /// Returns whether the id has no active transaction and has been unused since `before_ms`.
    pub(super) fn is_expired(&self, before_ms: i64) -> bool {
        !self.state.is_prepared() && self.state != TxnState::Ongoing && self.updated_ms <= before_ms
    }
}
