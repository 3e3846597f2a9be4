//! The state machine of one partition of `__transaction_state`.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_runtime::resources::{Holder, Lease};
use goatq_storage::transaction::TxnEnd;

use super::error::TxnError;
use super::memory::{TxnMemory, open_bytes};
use super::records::TxnRecord;
use super::request::{AddRequest, InitRequest, ListedTxn, PreparedTxn, TxnFilter, TxnRequest, TxnResponse};
use super::state::{EndRequest, Transition, Txn, TxnState};
use crate::footprint::{Footprint, tree_entry};
use crate::own::own;
use crate::runtime::log::WriteError;
use crate::runtime::machine::{
    CallId, Effects, EncodedRecord, Now, Position, RecordError, Release, StateMachine, TimerChange,
};

/// Transactional ids examined per pass, which bounds how long the shard lock is held.
const IDS_PER_PASS: usize = 1_000;
/// Delay between the passes of one expiry scan.
const PASS_PAUSE: Duration = Duration::from_millis(20);
/// Delay before retrying an abort whose write failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum prepared transactions handed to the marker sender at once.
const MAX_PREPARED_PER_RESPONSE: usize = 1_000;

/// Transaction limits.
#[derive(Debug, Clone)]
pub struct TxnRules {
    pub memory: TxnMemory,
    /// `transactional.id.expiration.ms`.
    pub id_expiration_ms: i64,
    /// `transaction.remove.expired.transaction.cleanup.interval.ms`.
    pub expiry_interval: Duration,
}

/// Identifies a timer.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TxnTimer {
    /// The transaction timeout for this id.
    Timeout(ByteString),
    /// Periodic scan for expired transactional ids.
    Expiry,
}

/// Write token for a prepare record. Markers are sent once it commits.
#[derive(Debug, Clone, Copy)]
pub struct PrepareWritten;

/// A transactional id's state, and its sequence number if it is awaiting markers.
#[derive(Debug)]
struct TxnEntry {
    txn: Txn,
    prepared_number: Option<u64>,
    /// Whether an empty commit has been deferred in this state. Not persisted.
    commit_deferred: bool,
    lease: Lease,
}

fn id_bytes(id: &ByteString) -> usize {
    tree_entry::<(ByteString, Box<TxnEntry>)>() + size_of::<TxnEntry>() + id.footprint()
}

/// The transactional ids of one partition. The ids are the durable state, and the queue of prepared transactions is
/// derived from them.
pub struct TxnShard {
    rules: Arc<TxnRules>,
    /// Leader epoch of the partition.
    epoch: i32,
    /// Boxed, because up to half of a tree's slots are empty.
    ids: BTreeMap<ByteString, Box<TxnEntry>>,
    open_lease: Lease,
    /// Transactions awaiting markers, in the order they were prepared.
    prepared: BTreeMap<u64, ByteString>,
    last_prepared_number: u64,
    /// The marker sender's pending call, and the last sequence number it has seen.
    marker_sender: Option<(CallId, u64)>,
    /// The last id examined by the current expiry scan.
    expiry_cursor: Option<ByteString>,
    /// The id and client of the last InitProducerId, until its record is replayed.
    initializing: Option<(ByteString, Holder)>,
}

fn respond(call: CallId, response: TxnResponse) -> Effects<TxnShard> {
    Effects { replies: vec![(call, response, Release::Committed)], ..Effects::default() }
}

impl TxnShard {
    /// Creates an empty shard for the given leader epoch.
    pub fn new(rules: Arc<TxnRules>, epoch: i32) -> Self {
        Self {
            open_lease: rules.memory.open_lease(),
            rules,
            epoch,
            ids: BTreeMap::new(),
            prepared: BTreeMap::new(),
            last_prepared_number: 0,
            marker_sender: None,
            expiry_cursor: None,
            initializing: None,
        }
    }

    fn get(&self, id: &str) -> Option<&Txn> {
        self.ids.get(id).map(|entry| &entry.txn)
    }

    fn record(&self, id: &ByteString, txn: Txn) -> TxnRecord {
        if cfg!(debug_assertions)
            && let Some(before) = self.get(id)
        {
            before.debug_assert_precedes(&txn);
        }
        TxnRecord { id: own(id), txn: Some(Box::new(txn)) }
    }

    fn init(&mut self, call: CallId, request: &InitRequest, now: Now) -> Effects<Self> {
        let InitRequest { holder, id, timeout_ms, previous, new_producer_id } = request;
        let holder = &holder.application();
        self.initializing = Some((own(id), holder.clone()));
        let (step, was_ongoing) = match self.get(id) {
            Some(txn) => {
                (txn.init(*timeout_ms, *previous, *new_producer_id, now.wall_ms), txn.state == TxnState::Ongoing)
            }
            None if self.rules.memory.pool.admit(holder, id_bytes(id)).is_err() => {
                (Err(TxnError::MemoryExhausted), false)
            }
            None => {
                let new = new_producer_id.map(|new_producer_id| {
                    Transition::To(Box::new(Txn::new(new_producer_id, *timeout_ms, now.wall_ms)))
                });
                (Ok(new.unwrap_or(Transition::NeedsProducerId)), false)
            }
        };
        match step {
            // The ongoing transaction must finish aborting first.
            Ok(Transition::To(txn)) if was_ongoing => {
                self.change(call, id, *txn, TxnResponse::Producer(Err(TxnError::Concurrent)))
            }
            Ok(Transition::To(txn)) => {
                let producer = txn.producer;
                self.change(call, id, *txn, TxnResponse::Producer(Ok(producer)))
            }
            Ok(Transition::Unchanged) => {
                let producer = self.get(id).map(|txn| txn.producer).ok_or(TxnError::NotFound);
                respond(call, TxnResponse::Producer(producer))
            }
            Ok(Transition::NeedsProducerId) => respond(call, TxnResponse::NeedsProducerId),
            Err(error) => respond(call, TxnResponse::Producer(Err(error))),
        }
    }

    fn add(&self, call: CallId, request: &AddRequest, now: Now) -> Effects<Self> {
        let AddRequest { id, producer, partitions, bumps_epoch } = request;
        let txn = self.get(id).ok_or(TxnError::UnknownProducer);
        match txn.and_then(|txn| txn.add(*producer, partitions, *bumps_epoch, now.wall_ms)) {
            Ok(Transition::To(next)) if !self.has_room_for(id, &next) => {
                respond(call, TxnResponse::Added(Err(TxnError::Loading)))
            }
            Ok(Transition::To(next)) => {
                let begins = txn.is_ok_and(|txn| txn.state != TxnState::Ongoing);
                let timeout = begins.then(|| timeout(id, &next, now));
                let mut effects = self.change(call, id, *next, TxnResponse::Added(Ok(())));
                effects.timers.extend(timeout);
                effects
            }
            Ok(Transition::Unchanged | Transition::NeedsProducerId) => respond(call, TxnResponse::Added(Ok(()))),
            Err(error) => respond(call, TxnResponse::Added(Err(error))),
        }
    }

    fn has_room_for(&self, id: &str, next: &Txn) -> bool {
        self.ids.get(id).is_some_and(|entry| self.rules.memory.admit_partitions(&entry.txn, next).is_ok())
    }

    fn verify(&self, call: CallId, request: &AddRequest) -> Effects<Self> {
        let txn = self.get(&request.id).ok_or(TxnError::UnknownProducer);
        respond(call, TxnResponse::Verified(txn.and_then(|txn| txn.verify(request.producer, &request.partitions))))
    }

    /// Returns true for the first attempt to commit a version 2 transaction that has no partitions yet.
    ///
    /// The Java producer checks for unsent batches before it locks its request queue, so EndTxn occasionally overtakes
    /// the transaction's only Produce. INVALID_TXN_STATE would be fatal; after a retriable error it sends the batch first.
    fn defer_empty_commit(&mut self, id: &str, end: EndRequest) -> bool {
        self.ids.get_mut(id).map(Box::as_mut).is_some_and(|TxnEntry { txn, commit_deferred, .. }| {
            let is_empty = end.producer == txn.producer && txn.state != TxnState::Ongoing && !txn.state.is_prepared();
            end.committed && end.bumps_epoch && is_empty && !std::mem::replace(commit_deferred, true)
        })
    }

    fn end(&mut self, call: CallId, id: &ByteString, end: EndRequest, now: Now) -> Effects<Self> {
        if self.defer_empty_commit(id, end) {
            // Not `Concurrent`, which the broker would retry by itself.
            return respond(call, TxnResponse::Producer(Err(TxnError::Loading)));
        }
        let txn = self.get(id).ok_or(TxnError::UnknownProducer);
        let producer = match txn.and_then(|txn| txn.end(end, now.wall_ms)) {
            Ok(Transition::To(next)) => {
                let producer = next.next_producer();
                // Leave the timeout timer running, in case the write fails.
                return self.change(call, id, *next, TxnResponse::Producer(Ok(producer)));
            }
            Ok(Transition::NeedsProducerId) => return respond(call, TxnResponse::NeedsProducerId),
            Ok(Transition::Unchanged) => txn.map(Txn::next_producer),
            Err(error) => Err(error),
        };
        respond(call, TxnResponse::Producer(producer))
    }

    /// Writes the id's new state and responds once it is committed.
    fn change(&self, call: CallId, id: &ByteString, txn: Txn, response: TxnResponse) -> Effects<Self> {
        let written = txn.state.is_prepared().then_some(PrepareWritten);
        Effects { records: vec![self.record(id, txn)], written, ..respond(call, response) }
    }

    fn list(&self, filter: &TxnFilter, now: Now) -> Vec<ListedTxn> {
        let matches_filter = |txn: &Txn| {
            let elapsed_ms = now.wall_ms.saturating_sub(txn.started_ms);
            (filter.states.is_empty() || filter.states.contains(&txn.state))
                && (filter.producers.is_empty() || filter.producers.contains(&txn.producer.id))
                && filter.longer_than_ms.is_none_or(|longer| elapsed_ms > longer)
                && filter.updated_by_ms.is_none_or(|time_ms| txn.updated_ms <= time_ms)
        };
        let matching = self.ids.iter().map(|(id, entry)| (id, &entry.txn)).filter(|(_, txn)| matches_filter(txn));
        let listed = |(id, txn): (&ByteString, &Txn)| ListedTxn {
            id: id.clone(),
            producer_id: txn.producer.id,
            state: txn.state,
        };
        matching.map(listed).collect()
    }

    /// Hands newly prepared transactions to the marker sender, or leaves its call pending if there are none.
    fn notify_marker_sender(&mut self) -> Effects<Self> {
        let Some((call, after)) = self.marker_sender.take() else { return Effects::default() };
        let prepared = self.prepared.range((Bound::Excluded(after), Bound::Unbounded)).take(MAX_PREPARED_PER_RESPONSE);
        let prepared: Vec<PreparedTxn> = prepared.filter_map(|(number, id)| self.prepared_txn(*number, id)).collect();
        if prepared.is_empty() {
            self.marker_sender = Some((call, after));
            return Effects::default();
        }
        respond(call, TxnResponse::Prepared(prepared))
    }

    fn prepared_txn(&self, number: u64, id: &ByteString) -> Option<PreparedTxn> {
        let txn = self.get(id)?;
        debug_assert!(txn.state.is_prepared(), "only a decided transaction gets markers: {txn:?}");
        let end = TxnEnd {
            producer: txn.producer,
            committed: txn.state == TxnState::PrepareCommit,
            coordinator_epoch: self.epoch,
            has_later_epoch: txn.bumps_epoch,
        };
        Some(PreparedTxn {
            number,
            id: id.clone(),
            end,
            started_ms: txn.started_ms,
            decided_ms: txn.updated_ms,
            partitions: txn.partitions.iter().cloned().collect(),
        })
    }

    fn next_prepared(&mut self, call: CallId, epoch: i32, after: u64) -> Effects<Self> {
        let nothing = |call| (call, TxnResponse::Prepared(Vec::new()), Release::Now);
        if epoch != self.epoch {
            // The sender belongs to a shard from another epoch.
            return Effects { replies: vec![nothing(call)], ..Effects::default() };
        }
        let before = self.marker_sender.replace((call, after));
        let mut effects = self.notify_marker_sender();
        effects.replies.extend(before.map(|(before, _)| nothing(before)));
        effects
    }

    fn on_markers_written(&self, call: CallId, id: &ByteString, number: u64, now: Now) -> Effects<Self> {
        let entry = self.ids.get(id).filter(|entry| entry.prepared_number == Some(number));
        let records = entry.map(|entry| self.record(id, entry.txn.complete(now.wall_ms)));
        let timers = entry.map(|_| TimerChange::Cancel(TxnTimer::Timeout(id.clone()))).into_iter().collect();
        Effects { records: records.into_iter().collect(), timers, ..respond(call, TxnResponse::Completed) }
    }

    /// Deletes expired transactional ids.
    fn expire(&mut self, now: Now) -> Effects<Self> {
        let before = now.expiry_ms().map(|now_ms| now_ms.saturating_sub(self.rules.id_expiration_ms));
        let start = self.expiry_cursor.take().map_or(Bound::Unbounded, Bound::Excluded);
        let pass = self.ids.range((start, Bound::Unbounded)).take(IDS_PER_PASS);
        let mut seen = (0, None);
        let mut records = Vec::new();
        for (id, entry) in pass {
            seen = (seen.0 + 1, Some(id));
            if before.is_some_and(|before| entry.txn.is_expired(before)) {
                debug_assert!(entry.prepared_number.is_none(), "an id does not expire before its markers are written");
                records.push(TxnRecord { id: id.clone(), txn: None });
            }
        }
        let scan_done = seen.0 < IDS_PER_PASS;
        self.expiry_cursor = seen.1.filter(|_| !scan_done).cloned();
        let pause = if scan_done { self.rules.expiry_interval } else { PASS_PAUSE };
        let timers = vec![TimerChange::Set(TxnTimer::Expiry, now.monotonic.saturating_add(pause))];
        Effects { records, divisible: true, timers, ..Effects::default() }
    }

    /// Returns only the durable state, for comparison with a replay of the log.
    pub fn durable(&self) -> BTreeMap<ByteString, Txn> {
        // `last_epoch` is not persisted.
        self.ids.iter().map(|(id, entry)| (id.clone(), Txn { last_epoch: -1, ..entry.txn.clone() })).collect()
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
    type Written = PrepareWritten;

    fn on_request(&mut self, call: CallId, request: TxnRequest, now: Now) -> Effects<Self> {
        match request {
            TxnRequest::Init(request) => self.init(call, &request, now),
            TxnRequest::Add(request) => self.add(call, &request, now),
            TxnRequest::Verify(request) => self.verify(call, &request),
            TxnRequest::End { id, end } => self.end(call, &id, end, now),
            TxnRequest::Describe(id) => respond(call, TxnResponse::Described(self.get(&id).cloned().map(Box::new))),
            TxnRequest::List(filter) => respond(call, TxnResponse::Listed(self.list(&filter, now))),
            TxnRequest::NextPrepared { epoch, after } => self.next_prepared(call, epoch, after),
            TxnRequest::ConfirmLeadership => {
                // No producer has the empty id, so its tombstone changes nothing.
                let records = vec![TxnRecord { id: ByteString::new(), txn: None }];
                Effects { records, ..respond(call, TxnResponse::Completed) }
            }
            TxnRequest::MarkersWritten { id, number } => self.on_markers_written(call, &id, number, now),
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
        let producer = txn.producer.id;
        let timeout_ms = txn.timeout_ms;
        tracing::info!(transactional_id = &*id, producer, timeout_ms, "transaction timed out; aborting it");
        let fenced = txn.fence(now.wall_ms);
        // This timer retries the abort if the write fails.
        let retry = TimerChange::Set(TxnTimer::Timeout(id.clone()), now.monotonic.saturating_add(RETRY_BACKOFF));
        Effects {
            records: vec![self.record(&id, fenced)],
            written: Some(PrepareWritten),
            timers: vec![retry],
            ..Effects::default()
        }
    }

    fn on_written(
        &mut self,
        PrepareWritten: PrepareWritten,
        _result: Result<(), WriteError>,
        _now: Now,
    ) -> Effects<Self> {
        // The result can be ignored: a failed append was never replayed, and the response itself waits for commit.
        self.notify_marker_sender()
    }

    fn on_loaded(&mut self, now: Now) -> Effects<Self> {
        let ongoing = self.ids.iter().filter(|(_, entry)| entry.txn.state == TxnState::Ongoing);
        let mut timers: Vec<_> = ongoing.map(|(id, entry)| timeout(id, &entry.txn, now)).collect();
        let expiry = now.monotonic.saturating_add(self.rules.expiry_interval);
        timers.push(TimerChange::Set(TxnTimer::Expiry, expiry));
        Effects { timers, ..Effects::default() }
    }

    fn replay(&mut self, _at: Position, TxnRecord { id, txn }: TxnRecord) {
        let before = self.ids.remove(&id);
        if let Some(number) = before.as_ref().and_then(|entry| entry.prepared_number) {
            self.prepared.remove(&number);
        }
        let others = self.open_lease.bytes() - before.as_ref().map_or(0, |entry| open_bytes(&entry.txn));
        self.open_lease.resize(others + txn.as_deref().map_or(0, open_bytes));
        let Some(txn) = txn else { return };
        let holder = self.initializing.take().filter(|(known, _)| *known == id).map(|(_, holder)| holder);
        let lease = match (before, holder) {
            (Some(entry), None) => entry.lease,
            (_, holder) => self.rules.memory.pool.force(&holder.unwrap_or_default(), id_bytes(&id)),
        };
        let prepared_txn = txn.state.is_prepared().then(|| {
            self.last_prepared_number += 1;
            self.prepared.insert(self.last_prepared_number, id.clone());
            self.last_prepared_number
        });
        let entry = TxnEntry { txn: *txn, prepared_number: prepared_txn, commit_deferred: false, lease };
        self.ids.insert(id, Box::new(entry));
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
