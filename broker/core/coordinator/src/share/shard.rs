//! The state machine of one partition of `__share_group_state`.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_rpc::queue_state::QueueChange;
use goatq_runtime::resources::{Holder, Lease, Pool, Resource};

use super::error::ShareStateError;
use super::queue::QueueState;
use super::records::{ShareRecord, ShareValue};
use super::runs::Run;
use super::state::{Delivery, ShareKey, ShareProgress, ShareState, StateChange};
use crate::footprint::{Footprint, tree, tree_entry};
use crate::own::own;
use crate::runtime::log::WriteError;
use crate::runtime::machine::{CallId, Effects, EncodedRecord, Now, Position, RecordError, Release, StateMachine};

/// A request to a share coordinator shard.
#[derive(Debug, Clone)]
pub enum ShareRequest {
    /// The group coordinator initializes a share partition.
    Initialize { key: ShareKey, state_epoch: i32, start_offset: i64 },
    /// A partition leader reads the state, fencing earlier leaders.
    Read { key: ShareKey, leader_epoch: i32 },
    /// A partition leader writes a state change.
    Write { key: ShareKey, change: StateChange },
    /// Like `Read`, and also returns the queue state. With `create`, the share partition becomes a queue.
    LoadQueue { key: ShareKey, leader_epoch: i32, create: bool },
    /// A partition leader writes a change of queue state.
    WriteQueue { key: ShareKey, leader_epoch: i32, change: QueueChange },
    /// Reads the progress and the queue state without fencing.
    PeekQueue(ShareKey),
    /// Reads the group's progress without fencing.
    ReadSummary(ShareKey),
    /// The group coordinator deletes a share partition.
    Delete(ShareKey),
    /// Topics were deleted.
    TopicsDeleted(Vec<Uuid>),
}

/// The response to a request. Reads return the state, if there is any.
#[derive(Debug, Default)]
pub struct ShareReply {
    pub progress: Option<Box<ShareProgress>>,
    pub queue: QueueState,
}

impl From<ShareProgress> for ShareReply {
    fn from(progress: ShareProgress) -> Self {
        Self { progress: Some(Box::new(progress)), queue: QueueState::default() }
    }
}

pub type ShareStateResult = Result<ShareReply, ShareStateError>;

/// The share partitions stored in one partition of the state topic. All of this state is durable.
#[derive(Debug)]
pub struct ShareShard {
    /// Brokers send the requests, so no client is known.
    lease: Lease,
    states: BTreeMap<ShareKey, ShareState>,
    queues: BTreeMap<ShareKey, QueueState>,
}

impl Default for ShareShard {
    fn default() -> Self {
        Self::new(&Pool::unlimited(Resource::Groups))
    }
}

fn state_bytes(key: &ShareKey, runs: usize) -> usize {
    tree_entry::<(ShareKey, ShareState)>() + key.group.footprint() + tree::<Run<Delivery>>(runs)
}

impl ShareShard {
    /// Creates an empty shard. It refuses new share partitions while `pool` has no room.
    pub fn new(pool: &Pool) -> Self {
        Self { lease: pool.force(&Holder::default(), 0), states: BTreeMap::new(), queues: BTreeMap::new() }
    }

    /// Returns the memory of a share partition. Of its queue's pages, only `page` counts with its content.
    fn bytes(&self, key: &ShareKey, page: Option<i64>) -> usize {
        let state = self.states.get(key).map_or(0, |state| state_bytes(key, state.progress.records.len()));
        let Some(queue) = self.queues.get(key) else { return state };
        let content = page.and_then(|page| queue.pages.get(&page)).map_or(0, Footprint::footprint);
        state + state_bytes(key, 0) + tree::<(i64, Bytes)>(queue.pages.len()) + content
    }

    /// Returns the durable state, for comparison with a replay of the log.
    pub fn durable(&self) -> (&BTreeMap<ShareKey, ShareState>, &BTreeMap<ShareKey, QueueState>) {
        (&self.states, &self.queues)
    }

    /// Computes a request's records and response.
    fn decide(&self, request: ShareRequest, now_ms: i64) -> Result<(Vec<ShareRecord>, ShareReply), ShareStateError> {
        let known = |key: &ShareKey| self.states.get(key).ok_or(ShareStateError::NotInitialized);
        let no_queue = QueueState::default();
        let queue = |key: &ShareKey| self.queues.get(key).unwrap_or(&no_queue);
        let snapshot = |state| ShareValue::State(Some(Box::new(state)));
        let replace = |key: &ShareKey, value| records(key, queue(key).tombstones().into_iter().chain([value]));
        let delete = |key: &ShareKey| replace(key, ShareValue::State(None));
        let mut reply = ShareReply::default();
        let records = match request {
            ShareRequest::Initialize { key, state_epoch, start_offset } => {
                let before = self.states.get(&key);
                if before.is_none() && self.lease.pool().admit(self.lease.holder(), state_bytes(&key, 0)).is_err() {
                    return Err(ShareStateError::NotAvailable);
                }
                let initialized = ShareState::initialize(before, state_epoch, start_offset, now_ms)?;
                initialized.map(|state| replace(&key, snapshot(state))).unwrap_or_default()
            }
            ShareRequest::Read { key, leader_epoch } => {
                let before = known(&key)?;
                let updated = before.update_leader_epoch(leader_epoch, now_ms)?;
                reply = updated.as_ref().unwrap_or(before).progress.clone().into();
                records(&key, updated.map(snapshot))
            }
            ShareRequest::LoadQueue { key, leader_epoch, create } => {
                let (mut all, read) = self.decide(ShareRequest::Read { key: key.clone(), leader_epoch }, now_ms)?;
                let (values, queue) = queue(&key).load(create, now_ms);
                reply = ShareReply { queue, ..read };
                all.extend(records(&key, values));
                all
            }
            ShareRequest::Write { key, change } => records(&key, [snapshot(known(&key)?.write(&change, now_ms)?)]),
            ShareRequest::WriteQueue { key, leader_epoch, change } => {
                records(&key, queue(&key).write(known(&key)?, leader_epoch, change, now_ms)?)
            }
            ShareRequest::PeekQueue(key) => {
                reply = ShareReply { queue: queue(&key).clone(), ..known(&key)?.progress.clone().into() };
                Vec::new()
            }
            ShareRequest::ReadSummary(key) => {
                reply.progress = self.states.get(&key).map(|known| Box::new(known.progress.clone()));
                Vec::new()
            }
            ShareRequest::Delete(key) => self.states.get(&key).map(|_| delete(&key)).unwrap_or_default(),
            ShareRequest::TopicsDeleted(topics) => {
                self.states.keys().filter(|key| topics.contains(&key.topic)).flat_map(delete).collect()
            }
        };
        Ok((records, reply))
    }

    fn change_queue(&mut self, key: ShareKey, change: impl FnOnce(&mut QueueState)) {
        let queue = self.queues.entry(key.clone()).or_default();
        change(queue);
        if *queue == QueueState::default() {
            self.queues.remove(&key);
        }
    }
}

fn records(key: &ShareKey, values: impl IntoIterator<Item = ShareValue>) -> Vec<ShareRecord> {
    let key = ShareKey { group: own(&key.group), ..key.clone() };
    values.into_iter().map(|value| ShareRecord { key: key.clone(), value }).collect()
}

impl StateMachine for ShareShard {
    type Request = ShareRequest;
    type Response = ShareStateResult;
    type Record = ShareRecord;
    type Timer = Infallible;
    type Written = Infallible;

    fn on_request(&mut self, call: CallId, request: ShareRequest, now: Now) -> Effects<Self> {
        let (records, response) = match self.decide(request, now.wall_ms) {
            Ok((records, reply)) => (records, Ok(reply)),
            Err(error) => (Vec::new(), Err(error)),
        };
        Effects { records, divisible: true, replies: vec![(call, response, Release::Committed)], ..Effects::default() }
    }

    fn on_timer(&mut self, timer: Infallible, _now: Now) -> Effects<Self> {
        match timer {}
    }

    fn on_written(&mut self, token: Infallible, _result: Result<(), WriteError>, _now: Now) -> Effects<Self> {
        match token {}
    }

    fn on_loaded(&mut self, _now: Now) -> Effects<Self> {
        Effects::default()
    }

    fn replay(&mut self, _at: Position, ShareRecord { key, value }: ShareRecord) {
        let page = if let ShareValue::QueuePage(number, _) = &value { Some(*number) } else { None };
        let others = self.lease.bytes() - self.bytes(&key, page);
        match value {
            ShareValue::State(Some(state)) => drop(self.states.insert(key.clone(), *state)),
            ShareValue::State(None) => drop(self.states.remove(&key)),
            ShareValue::QueueHead(head) => self.change_queue(key.clone(), |queue| queue.head = head),
            ShareValue::QueuePage(number, data) => self.change_queue(key.clone(), |queue| match data {
                Some(data) => drop(queue.pages.insert(number, data)),
                None => drop(queue.pages.remove(&number)),
            }),
            ShareValue::Change(change) => {
                if let Some(state) = self.states.get_mut(&key) {
                    state.progress.apply(&change);
                }
            }
        }
        self.lease.resize(others + self.bytes(&key, page));
    }

    fn replay_transaction_end(&mut self, _at: i64, _producer_id: i64, _committed: bool) {
        // Share state is never written transactionally.
    }

    fn encode(record: &ShareRecord) -> Result<EncodedRecord, RecordError> {
        record.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<ShareRecord>, RecordError> {
        ShareRecord::decode(key, value)
    }
}
