//! The state machine of one partition of `__transaction_state`.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;

use super::error::TxnError;
use super::records::TxnRecord;
use super::request::{AddRequest, Ending, InitRequest, ListedTxn, TxnFilter, TxnRequest, TxnResponse};
use super::state::{EndRequest, Step, Txn, TxnState};
use crate::coordinator::own::own;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::machine::{
    CallId, Effects, EncodedRecord, Now, Position, RecordError, Release, StateMachine, TimerChange,
};
use crate::partition::TxnEnd;

/// Transactional ids examined per pass, which bounds how long the shard lock is held.
const IDS_PER_PASS: usize = 1_000;
/// Delay between the passes of one expiry scan.
const PASS_PAUSE: Duration = Duration::from_millis(20);
/// Delay before retrying an abort whose write failed.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum prepared transactions handed to the marker sender at once.
const ENDINGS: usize = 1_000;

/// Transaction limits.
#[derive(Debug, Clone)]
pub(crate) struct TxnRules {
    /// Maximum transactional ids per shard.
    pub(crate) max_ids: usize,
    /// `transactional.id.expiration.ms`.
    pub(crate) id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub(crate) expiry_interval: Duration,
}

/// Identifies a timer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TxnTimer {
    /// The transaction timeout for this id.
    Timeout(ByteString),
    /// Periodic scan for expired transactional ids.
    Expiry,
}

/// Write token for a prepare record. Markers are sent once it commits.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HasEnded;

/// A transactional id's state, and its sequence number if it is awaiting markers.
#[derive(Debug)]
struct Known {
    txn: Txn,
    ending: Option<u64>,
}

/// The transactional ids of one partition. The ids are the durable state, and the queue of prepared transactions is
/// derived from them.
pub(crate) struct TxnShard {
    rules: Arc<TxnRules>,
    /// Leader epoch of the partition.
    epoch: i32,
    ids: BTreeMap<ByteString, Known>,
    /// Transactions awaiting markers, in the order they were prepared.
    endings: BTreeMap<u64, ByteString>,
    endings_so_far: u64,
    /// The marker sender's pending call, and the last sequence number it has seen.
    courier: Option<(CallId, u64)>,
    /// The last id examined by the current expiry scan.
    expiry_cursor: Option<ByteString>,
}

fn answer(call: CallId, response: TxnResponse) -> Effects<TxnShard> {
    Effects { replies: vec![(call, response, Release::Committed)], ..Effects::default() }
}

fn record(id: &ByteString, txn: Txn) -> TxnRecord {
    TxnRecord { id: own(id), txn: Some(Box::new(txn)) }
}

impl TxnShard {
    /// Creates an empty shard for the given leader epoch.
    pub(crate) fn new(rules: Arc<TxnRules>, epoch: i32) -> Self {
        Self {
            rules,
            epoch,
            ids: BTreeMap::new(),
            endings: BTreeMap::new(),
            endings_so_far: 0,
            courier: None,
            expiry_cursor: None,
        }
    }

    fn get(&self, id: &str) -> Option<&Txn> {
        self.ids.get(id).map(|known| &known.txn)
    }

    fn init(&self, call: CallId, request: &InitRequest, now: Now) -> Effects<Self> {
        let InitRequest { id, timeout_ms, was, fresh } = request;
        let (step, was_ongoing) = match self.get(id) {
            Some(txn) => (txn.init(*timeout_ms, *was, *fresh, now.wall_ms), txn.state == TxnState::Ongoing),
            None if self.ids.len() >= self.rules.max_ids => (Err(TxnError::NotAvailable), false),
            None => {
                let new = fresh.map(|fresh| Step::To(Box::new(Txn::new(fresh, *timeout_ms, now.wall_ms))));
                (Ok(new.unwrap_or(Step::NeedsProducerId)), false)
            }
        };
        match step {
            // The ongoing transaction must finish aborting first.
            Ok(Step::To(txn)) if was_ongoing => {
                self.change(call, id, *txn, TxnResponse::Producer(Err(TxnError::Concurrent)))
            }
            Ok(Step::To(txn)) => {
                let producer = txn.producer;
                self.change(call, id, *txn, TxnResponse::Producer(Ok(producer)))
            }
            Ok(Step::Stay) => {
                let producer = self.get(id).map(|txn| txn.producer).ok_or(TxnError::NotFound);
                answer(call, TxnResponse::Producer(producer))
            }
            Ok(Step::NeedsProducerId) => answer(call, TxnResponse::NeedsProducerId),
            Err(error) => answer(call, TxnResponse::Producer(Err(error))),
        }
    }

    fn add(&self, call: CallId, request: &AddRequest, now: Now) -> Effects<Self> {
        let AddRequest { id, producer, partitions, bumps } = request;
        let txn = self.get(id).ok_or(TxnError::UnknownProducer);
        match txn.and_then(|txn| txn.add(*producer, partitions, *bumps, now.wall_ms)) {
            Ok(Step::To(next)) => {
                let begins = txn.is_ok_and(|txn| txn.state != TxnState::Ongoing);
                let timeout = begins.then(|| timeout(id, &next, now));
                let mut effects = self.change(call, id, *next, TxnResponse::Added(Ok(())));
                effects.timers.extend(timeout);
                effects
            }
            Ok(Step::Stay | Step::NeedsProducerId) => answer(call, TxnResponse::Added(Ok(()))),
            Err(error) => answer(call, TxnResponse::Added(Err(error))),
        }
    }

    fn verify(&self, call: CallId, request: &AddRequest) -> Effects<Self> {
        let txn = self.get(&request.id).ok_or(TxnError::UnknownProducer);
        answer(call, TxnResponse::Verified(txn.and_then(|txn| txn.verify(request.producer, &request.partitions))))
    }

    fn end(&self, call: CallId, id: &ByteString, end: EndRequest, now: Now) -> Effects<Self> {
        let txn = self.get(id).ok_or(TxnError::UnknownProducer);
        let producer = match txn.and_then(|txn| txn.end(end, now.wall_ms)) {
            Ok(Step::To(next)) => {
                let producer = next.next_producer();
                // Leave the timeout timer running, in case the write fails.
                return self.change(call, id, *next, TxnResponse::Producer(Ok(producer)));
            }
            Ok(Step::NeedsProducerId) => return answer(call, TxnResponse::NeedsProducerId),
            Ok(Step::Stay) => txn.map(Txn::next_producer),
            Err(error) => Err(error),
        };
        answer(call, TxnResponse::Producer(producer))
    }

    /// Writes the id's new state and responds once it is committed.
    fn change(&self, call: CallId, id: &ByteString, txn: Txn, response: TxnResponse) -> Effects<Self> {
        let written = txn.state.is_ending().then_some(HasEnded);
        Effects { records: vec![record(id, txn)], written, ..answer(call, response) }
    }

    fn list(&self, filter: &TxnFilter, now: Now) -> Vec<ListedTxn> {
        let is_wanted = |txn: &Txn| {
            let has_run = now.wall_ms.saturating_sub(txn.started_ms);
            (filter.states.is_empty() || filter.states.contains(&txn.state))
                && (filter.producers.is_empty() || filter.producers.contains(&txn.producer.id))
                && filter.longer_than_ms.is_none_or(|longer| has_run > longer)
        };
        let wanted = self.ids.iter().filter(|(_, known)| is_wanted(&known.txn));
        let listed = |(id, Known { txn, .. }): (&ByteString, &Known)| ListedTxn {
            id: id.clone(),
            producer_id: txn.producer.id,
            state: txn.state,
        };
        wanted.map(listed).collect()
    }

    /// Hands newly prepared transactions to the marker sender, or leaves its call pending if there are none.
    fn tell_courier(&mut self) -> Effects<Self> {
        let Some((call, after)) = self.courier.take() else { return Effects::default() };
        let endings = self.endings.range((Bound::Excluded(after), Bound::Unbounded)).take(ENDINGS);
        let endings: Vec<Ending> = endings.filter_map(|(number, id)| self.ending(*number, id)).collect();
        if endings.is_empty() {
            self.courier = Some((call, after));
            return Effects::default();
        }
        answer(call, TxnResponse::Endings(endings))
    }

    fn ending(&self, number: u64, id: &ByteString) -> Option<Ending> {
        let txn = self.get(id)?;
        let end = TxnEnd {
            producer: txn.producer,
            committed: txn.state == TxnState::PrepareCommit,
            coordinator_epoch: self.epoch,
            has_later_epoch: txn.bumps,
        };
        Some(Ending { number, id: id.clone(), end, partitions: txn.partitions.iter().cloned().collect() })
    }

    fn next_endings(&mut self, call: CallId, epoch: i32, after: u64) -> Effects<Self> {
        let nothing = |call| (call, TxnResponse::Endings(Vec::new()), Release::Now);
        if epoch != self.epoch {
            // The sender belongs to a shard from another epoch.
            return Effects { replies: vec![nothing(call)], ..Effects::default() };
        }
        let before = self.courier.replace((call, after));
        let mut effects = self.tell_courier();
        effects.replies.extend(before.map(|(before, _)| nothing(before)));
        effects
    }

    fn ended(&self, call: CallId, id: &ByteString, number: u64, now: Now) -> Effects<Self> {
        let known = self.ids.get(id).filter(|known| known.ending == Some(number));
        let records = known.map(|known| record(id, known.txn.complete(now.wall_ms)));
        Effects { records: records.into_iter().collect(), ..answer(call, TxnResponse::Ended) }
    }

    /// Deletes expired transactional ids.
    fn expire(&mut self, now: Now) -> Effects<Self> {
        let before = now.wall_ms.saturating_sub(self.rules.id_expiration_ms);
        let start = self.expiry_cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let pass = self.ids.range((start, Bound::Unbounded)).take(IDS_PER_PASS);
        let mut seen = (0, None);
        let mut records = Vec::new();
        for (id, known) in pass {
            seen = (seen.0 + 1, Some(id));
            if known.txn.is_expired(before) {
                records.push(TxnRecord { id: id.clone(), txn: None });
            }
        }
        let is_over = seen.0 < IDS_PER_PASS;
        self.expiry_cursor = seen.1.filter(|_| !is_over).cloned();
        let pause = if is_over { self.rules.expiry_interval } else { PASS_PAUSE };
        let timers = vec![TimerChange::Set(TxnTimer::Expiry, now.monotonic.saturating_add(pause))];
        Effects { records, divisible: true, timers, ..Effects::default() }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub(super) fn durable(&self) -> BTreeMap<ByteString, Txn> {
        // `last_epoch` is not persisted.
        self.ids.iter().map(|(id, known)| (id.clone(), Txn { last_epoch: -1, ..known.txn.clone() })).collect()
    }
}

/// Builds the timeout timer for an ongoing transaction. The remaining time comes from the wall clock, clamped between
/// zero and the full timeout.
fn timeout(id: &ByteString, txn: &Txn, now: Now) -> TimerChange<TxnTimer> {
    let left_ms = txn.started_ms.saturating_add(txn.timeout_ms.into()).saturating_sub(now.wall_ms);
    let left = u64::try_from(left_ms.clamp(0, txn.timeout_ms.max(0).into())).unwrap_or(0);
    TimerChange::Set(TxnTimer::Timeout(own(id)), now.monotonic.saturating_add(Duration::from_millis(left)))
}

impl StateMachine for TxnShard {
    type Request = TxnRequest;
    type Response = TxnResponse;
    type Record = TxnRecord;
    type Timer = TxnTimer;
    type Written = HasEnded;

    fn on_request(&mut self, call: CallId, request: TxnRequest, now: Now) -> Effects<Self> {
        match request {
            TxnRequest::Init(request) => self.init(call, &request, now),
            TxnRequest::Add(request) => self.add(call, &request, now),
            TxnRequest::Verify(request) => self.verify(call, &request),
            TxnRequest::End { id, end } => self.end(call, &id, end, now),
            TxnRequest::Describe(id) => answer(call, TxnResponse::Described(self.get(&id).cloned().map(Box::new))),
            TxnRequest::List(filter) => answer(call, TxnResponse::Listed(self.list(&filter, now))),
            TxnRequest::NextEndings { epoch, after } => self.next_endings(call, epoch, after),
            TxnRequest::Ended { id, number } => self.ended(call, &id, number, now),
        }
    }

    fn on_timer(&mut self, timer: TxnTimer, now: Now) -> Effects<Self> {
        let id = match timer {
            TxnTimer::Expiry => return self.expire(now),
            TxnTimer::Timeout(id) => id,
        };
        let Some(txn) = self.get(&id).filter(|txn| txn.state == TxnState::Ongoing) else {
            return Effects::default();
        };
        let (producer, timeout_ms) = (txn.producer.id, txn.timeout_ms);
        tracing::info!(transactional_id = &*id, producer, timeout_ms, "transaction timed out; aborting it");
        let fenced = txn.fence(now.wall_ms);
        // This timer retries the abort if the write fails.
        let again = TimerChange::Set(TxnTimer::Timeout(id.clone()), now.monotonic.saturating_add(RETRY));
        Effects {
            records: vec![record(&id, fenced)],
            written: Some(HasEnded),
            timers: vec![again],
            ..Effects::default()
        }
    }

    fn on_written(&mut self, HasEnded: HasEnded, _result: Result<(), WriteError>, _now: Now) -> Effects<Self> {
        // The result can be ignored: a failed append was never replayed, and the response itself waits for commit.
        self.tell_courier()
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        let ongoing = self.ids.iter().filter(|(_, known)| known.txn.state == TxnState::Ongoing);
        let mut timers: Vec<_> = ongoing.map(|(id, known)| timeout(id, &known.txn, now)).collect();
        let expiry = now.monotonic.saturating_add(self.rules.expiry_interval);
        timers.push(TimerChange::Set(TxnTimer::Expiry, expiry));
        Effects { timers, ..Effects::default() }
    }

    fn replay(&mut self, _at: Position, TxnRecord { id, txn }: TxnRecord) {
        if let Some(before) = self.ids.remove(&id).and_then(|known| known.ending) {
            self.endings.remove(&before);
        }
        let Some(txn) = txn else { return };
        let ending = txn.state.is_ending().then(|| {
            self.endings_so_far += 1;
            self.endings.insert(self.endings_so_far, id.clone());
            self.endings_so_far
        });
        self.ids.insert(id, Known { txn: *txn, ending });
    }

    fn replay_transaction_end(&mut self, _at: i64, _producer_id: i64, _committed: bool) {
        // Transaction state is never written transactionally.
    }

    fn encode(record: &TxnRecord) -> Result<EncodedRecord, RecordError> {
        record.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<TxnRecord>, RecordError> {
        TxnRecord::decode(key, value)
    }
}
