//! A transactional id: its producer, its last transaction, and what becomes of them (KIP-98, KIP-360, KIP-890).
//!
//! There are two kinds of clients. Older ones keep their epoch until they start again. Newer ones (transaction version 2) get another
//! with the end of each transaction, so that whatever comes late of one is never taken for a part of the next.

use std::collections::{BTreeMap, BTreeSet};

use bytestring::ByteString;

use super::error::TxnError;
use crate::coordinator::own::own;
use crate::partition::ProducerEpoch;

/// Topic and index.
pub(crate) type TopicPartition = (ByteString, i32);

/// No producer id, or no epoch.
const NONE: i64 = -1;
const NO_EPOCH: i16 = -1;
/// The last epoch that a producer is given. One more is left, for fencing it.
const LAST_EPOCH: i16 = i16::MAX - 1;

/// Partitions by their topics.
pub(crate) fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> BTreeMap<&'a ByteString, Vec<i32>> {
    let mut topics: BTreeMap<&ByteString, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(topic).or_default().push(*partition);
    }
    topics
}

/// Where the last transaction is in its life. The numbers are those of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TxnState {
    /// There was none since the producer began.
    Empty = 0,
    /// It has partitions.
    Ongoing = 1,
    /// It is committed; markers are being written.
    PrepareCommit = 2,
    /// It is aborted; markers are being written.
    PrepareAbort = 3,
    /// It was committed, and every partition has its marker.
    CompleteCommit = 4,
    /// It was aborted, and every partition has its marker.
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

    /// Kafka's name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// The state of this name.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// The state of this number.
    pub(super) fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| *state as i8 == id)
    }

    /// Whether markers are being written.
    pub(super) fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Txn {
    pub(crate) producer: ProducerEpoch,
    /// Id that the producer had before, -1 for none.
    pub(super) previous_id: i64,
    /// Id that the producer goes on with once its transaction has ended, -1 for the same.
    pub(super) next_id: i64,
    /// The epoch before, as far as a client may ask for it again; -1 for none. Not in the log.
    pub(super) last_epoch: i16,
    pub(crate) timeout_ms: i32,
    pub(crate) state: TxnState,
    pub(crate) partitions: BTreeSet<TopicPartition>,
    /// Wall time, as `started_ms`.
    pub(super) updated_ms: i64,
    /// -1 if there was no transaction.
    pub(crate) started_ms: i64,
    /// The producer has an epoch for each transaction.
    pub(super) bumps: bool,
}

/// What a request makes of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing: that has been done already.
    Stay,
    /// This.
    To(Box<Txn>),
    /// It takes a producer id that nobody has had; ask again with one.
    NeedsProducerId,
}

/// Who asks for the end of a transaction, and for which.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EndRequest {
    pub(crate) producer: ProducerEpoch,
    /// Commit; else abort.
    pub(crate) committed: bool,
    /// The client expects another epoch with the answer.
    pub(crate) bumps: bool,
    /// An id that nobody has had.
    pub(crate) fresh: Option<i64>,
}

impl Txn {
    /// A transactional id that is used for the first time.
    pub(super) fn new(producer_id: i64, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            producer: ProducerEpoch { id: producer_id, epoch: 0 },
            previous_id: NONE,
            next_id: NONE,
            last_epoch: NO_EPOCH,
            timeout_ms,
            state: TxnState::Empty,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            started_ms: -1,
            bumps: false,
        }
    }

    /// Who the producer is from the end of its transaction on.
    pub(super) fn next_producer(&self) -> ProducerEpoch {
        if self.next_id == NONE { self.producer } else { ProducerEpoch { id: self.next_id, epoch: 0 } }
    }

    /// A producer begins, or goes on after an error: then it says what it was. A transaction under way is aborted first.
    pub(super) fn init(
        &self,
        timeout_ms: i32,
        was: Option<ProducerEpoch>,
        fresh: Option<i64>,
        now_ms: i64,
    ) -> Result<Step, TxnError> {
        let is_known =
            |was: ProducerEpoch| was.id == self.producer.id || (was.id == self.previous_id && was.epoch >= LAST_EPOCH);
        if !was.is_none_or(is_known) {
            return Err(TxnError::Fenced);
        }
        if self.state.is_ending() {
            return Err(TxnError::Concurrent);
        }
        let epoch = self.producer.epoch;
        if self.state == TxnState::Ongoing {
            // Who was replaced does not abort what its successor does.
            let is_older = was.is_some_and(|was| was.id != self.producer.id || was.epoch < epoch);
            return if is_older { Err(TxnError::Fenced) } else { Ok(Step::To(Box::new(self.fence(now_ms)))) };
        }
        if let Some(was) = was.filter(|was| was.epoch != epoch) {
            // The answer was lost, or its transaction took too long, unless somebody else has begun since: that forgets the epoch before.
            if was.epoch != self.last_epoch {
                return Err(TxnError::Fenced);
            }
            if epoch <= LAST_EPOCH {
                let is_unchanged = self.state == TxnState::Empty && self.timeout_ms == timeout_ms;
                return Ok(if is_unchanged { Step::Stay } else { self.clone().reset(timeout_ms, now_ms) });
            }
        }
        let mut next = Self { last_epoch: was.map_or(NO_EPOCH, |was| was.epoch), ..self.clone() };
        if epoch < LAST_EPOCH {
            next.producer.epoch += 1;
        } else {
            let Some(id) = fresh else { return Ok(Step::NeedsProducerId) };
            (next.previous_id, next.producer) = (self.producer.id, ProducerEpoch { id, epoch: 0 });
        }
        Ok(next.reset(timeout_ms, now_ms))
    }

    /// The state after InitProducerId: no transaction, and the requested timeout.
    fn reset(self, timeout_ms: i32, now_ms: i64) -> Step {
        Step::To(Box::new(Self { state: TxnState::Empty, started_ms: -1, updated_ms: now_ms, timeout_ms, ..self }))
    }

    /// Aborts the transaction under an epoch that its producer does not have. It gets that once it aborts the transaction itself, or begins anew;
    /// if another producer is to begin, that one gets the next.
    pub(super) fn fence(&self, now_ms: i64) -> Self {
        let last_epoch = self.producer.epoch;
        let producer = ProducerEpoch { epoch: last_epoch.saturating_add(1), ..self.producer };
        // Whatever the client's version, the markers have a later epoch than the records. Saying so keeps a repeated
        // marker from aborting the producer's next transaction.
        Self { state: TxnState::PrepareAbort, bumps: true, producer, last_epoch, updated_ms: now_ms, ..self.clone() }
    }

    fn check_producer(&self, producer: ProducerEpoch) -> Result<(), TxnError> {
        if self.state.is_ending() && producer == self.next_producer() {
            return Err(TxnError::Concurrent);
        }
        if producer.id != self.producer.id {
            return Err(TxnError::UnknownProducer);
        }
        if producer.epoch != self.producer.epoch {
            return Err(TxnError::Fenced);
        }
        if self.state.is_ending() { Err(TxnError::Concurrent) } else { Ok(()) }
    }

    /// Takes partitions into the transaction, which begins with the first.
    pub(super) fn add(
        &self,
        producer: ProducerEpoch,
        partitions: &[TopicPartition],
        bumps: bool,
        now_ms: i64,
    ) -> Result<Step, TxnError> {
        self.check_producer(producer)?;
        let is_ongoing = self.state == TxnState::Ongoing;
        if is_ongoing && partitions.iter().all(|partition| self.partitions.contains(partition)) {
            return Ok(Step::Stay);
        }
        let mut next = Self { state: TxnState::Ongoing, updated_ms: now_ms, bumps, ..self.clone() };
        if !is_ongoing {
            next.started_ms = now_ms;
        }
        next.partitions.extend(partitions.iter().map(|(topic, partition)| (own(topic), *partition)));
        Ok(Step::To(Box::new(next)))
    }

    /// Whether each of these partitions is in the transaction.
    pub(super) fn verify(&self, producer: ProducerEpoch, partitions: &[TopicPartition]) -> Result<Vec<bool>, TxnError> {
        self.check_producer(producer)?;
        Ok(partitions.iter().map(|partition| self.partitions.contains(partition)).collect())
    }

    /// The producer ends its transaction.
    pub(super) fn end(&self, request: EndRequest, now_ms: i64) -> Result<Step, TxnError> {
        use TxnState::{CompleteAbort, CompleteCommit, Empty, Ongoing, PrepareAbort, PrepareCommit};
        let EndRequest { producer, committed, bumps, .. } = request;
        if bumps && self.state.is_ending() && producer == self.next_producer() {
            return Err(TxnError::Concurrent);
        }
        let is_again = bumps && self.was_ended_by(producer);
        if producer.id != self.producer.id && !is_again {
            return Err(TxnError::UnknownProducer);
        }
        let is_current = producer.epoch == self.producer.epoch;
        if !is_again && !is_current {
            return Err(TxnError::Fenced);
        }
        match (self.state, committed) {
            (Ongoing, _) if is_current => self.prepare(request, now_ms),
            (PrepareCommit, true) | (PrepareAbort, false) => Err(TxnError::Concurrent),
            // The coordinator aborted it in the last epoch, so the producer continues under a new id.
            (CompleteAbort, false) if is_again && self.producer.epoch > LAST_EPOCH => {
                Self { producer, ..self.clone() }.prepare(request, now_ms)
            }
            (CompleteCommit, true) | (CompleteAbort, false) if is_again || !bumps => Ok(Step::Stay),
            // Its partitions come with the records: of a transaction without any nobody knew.
            (Empty | CompleteCommit | CompleteAbort, false) if bumps && !is_again => self.prepare(request, now_ms),
            _ => Err(TxnError::InvalidState),
        }
    }

    /// Whether the last transaction was that of this producer, with an epoch for each: it asks again since the answer was lost, or comes late to
    /// one that took too long. After the last epoch there is only another id.
    fn was_ended_by(&self, producer: ProducerEpoch) -> bool {
        let ProducerEpoch { id, epoch } = self.producer;
        let has_next = producer.id == id && producer.epoch.checked_add(1) == Some(epoch);
        let has_next_id = producer.id == self.previous_id && producer.epoch == LAST_EPOCH && epoch == 0;
        let has_ended = !matches!(self.state, TxnState::Ongoing | TxnState::Empty);
        has_ended && self.bumps && (has_next || has_next_id)
    }

    fn prepare(&self, request: EndRequest, now_ms: i64) -> Result<Step, TxnError> {
        let state = if request.committed { TxnState::PrepareCommit } else { TxnState::PrepareAbort };
        let mut next = Self { state, updated_ms: now_ms, bumps: request.bumps, ..self.clone() };
        if request.bumps {
            if self.producer.epoch >= LAST_EPOCH {
                let Some(id) = request.fresh else { return Ok(Step::NeedsProducerId) };
                next.next_id = id;
            }
            next.last_epoch = self.producer.epoch;
            next.producer.epoch = self.producer.epoch.saturating_add(1);
        }
        if next.partitions.is_empty() {
            next.started_ms = now_ms;
            next = next.complete(now_ms);
        }
        Ok(Step::To(Box::new(next)))
    }

    /// Every partition has its marker.
    pub(super) fn complete(&self, now_ms: i64) -> Self {
        let state = match self.state {
            TxnState::PrepareCommit => TxnState::CompleteCommit,
            _ => TxnState::CompleteAbort,
        };
        let previous_id = if self.next_id == NONE { self.previous_id } else { self.producer.id };
        Self {
            producer: self.next_producer(),
            previous_id,
            next_id: NONE,
            state,
            partitions: BTreeSet::new(),
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// Whether nothing would be lost if the id was forgotten, since it was last used before `before_ms`.
    pub(super) fn is_expired(&self, before_ms: i64) -> bool {
        !self.state.is_ending() && self.state != TxnState::Ongoing && self.updated_ms <= before_ms
    }
}
