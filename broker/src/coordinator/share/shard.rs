//! The state machine of one partition of `__share_group_state`.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use goatq_protocol::Uuid;

use super::error::ShareStateError;
use super::records::{ShareRecord, ShareValue};
use super::state::{ShareKey, ShareProgress, ShareState, StateChange};
use crate::coordinator::own::own;
use crate::coordinator::runtime::log::WriteError;
use crate::coordinator::runtime::machine::{
    CallId, Effects, EncodedRecord, Now, Position, RecordError, Release, StateMachine,
};

/// Maximum share partitions per shard.
const MAX_STATES: usize = 1_000_000;

/// A request to a share coordinator shard.
#[derive(Debug, Clone)]
pub(crate) enum ShareRequest {
    /// The group coordinator initializes a share partition.
    Initialize { key: ShareKey, state_epoch: i32, start_offset: i64 },
    /// A partition leader reads the state, fencing earlier leaders.
    Read { key: ShareKey, leader_epoch: i32 },
    /// A partition leader writes a state change.
    Write { key: ShareKey, change: StateChange },
    /// Reads the group's progress without fencing.
    ReadSummary(ShareKey),
    /// The group coordinator deletes a share partition.
    Delete(ShareKey),
    /// Topics were deleted.
    TopicsDeleted(Vec<Uuid>),
}

/// The result of a request. Reads return the state, if there is any.
pub(crate) type ShareStateResult = Result<Option<Box<ShareProgress>>, ShareStateError>;

/// The share partitions stored in one partition of the state topic. All of this state is durable.
#[derive(Debug, Default)]
pub(crate) struct ShareShard {
    states: BTreeMap<ShareKey, ShareState>,
}

impl ShareShard {
    /// Returns the durable state, for comparison with a replay of the log.
    pub(super) fn durable(&self) -> &BTreeMap<ShareKey, ShareState> {
        &self.states
    }

    /// Computes a request's records and response.
    fn decide(
        &self,
        request: ShareRequest,
        now_ms: i64,
    ) -> Result<(Vec<ShareRecord>, Option<Box<ShareProgress>>), ShareStateError> {
        let record = |key: &ShareKey, state: ShareState| {
            let key = ShareKey { group: own(&key.group), ..key.clone() };
            vec![ShareRecord { key, value: ShareValue::State(Some(Box::new(state))) }]
        };
        let tombstone = |key: &ShareKey| ShareRecord { key: key.clone(), value: ShareValue::State(None) };
        let known = |key: &ShareKey| self.states.get(key).ok_or(ShareStateError::NotInitialized);
        Ok(match request {
            ShareRequest::Initialize { key, state_epoch, start_offset } => {
                let before = self.states.get(&key);
                if before.is_none() && self.states.len() >= MAX_STATES {
                    return Err(ShareStateError::NotAvailable);
                }
                let initialized = ShareState::initialize(before, state_epoch, start_offset, now_ms)?;
                (initialized.map(|state| record(&key, state)).unwrap_or_default(), None)
            }
            ShareRequest::Read { key, leader_epoch } => {
                let before = known(&key)?;
                let updated = before.update_leader_epoch(leader_epoch, now_ms)?;
                let response = Some(Box::new(updated.as_ref().unwrap_or(before).progress.clone()));
                (updated.map(|state| record(&key, state)).unwrap_or_default(), response)
            }
            ShareRequest::Write { key, change } => (record(&key, known(&key)?.write(&change, now_ms)?), None),
            ShareRequest::ReadSummary(key) => {
                (Vec::new(), self.states.get(&key).map(|known| Box::new(known.progress.clone())))
            }
            ShareRequest::Delete(key) => (self.states.get(&key).map(|_| tombstone(&key)).into_iter().collect(), None),
            ShareRequest::TopicsDeleted(topics) => {
                let gone = self.states.keys().filter(|key| topics.contains(&key.topic));
                (gone.map(tombstone).collect(), None)
            }
        })
    }
}

impl StateMachine for ShareShard {
    type Request = ShareRequest;
    type Response = ShareStateResult;
    type Record = ShareRecord;
    type Timer = Infallible;
    type Written = Infallible;

    fn on_request(&mut self, call: CallId, request: ShareRequest, now: Now) -> Effects<Self> {
        let divisible = matches!(request, ShareRequest::TopicsDeleted(_));
        let (records, response) = match self.decide(request, now.wall_ms) {
            Ok((records, progress)) => (records, Ok(progress)),
            Err(error) => (Vec::new(), Err(error)),
        };
        Effects { records, divisible, replies: vec![(call, response, Release::Committed)], ..Effects::default() }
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
        match value {
            ShareValue::State(Some(state)) => drop(self.states.insert(key, *state)),
            ShareValue::State(None) => drop(self.states.remove(&key)),
            ShareValue::Change(change) => {
                if let Some(state) = self.states.get_mut(&key) {
                    state.progress.apply(&change);
                }
            }
        }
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
