//! The synchronous core of a loaded shard: a state machine with its log, timers and pending calls.
//!
//! Live state always equals a replay of the log, because an event's records are appended first and only the appended
//! ones are replayed. Replay is immediate, so the next event sees them. A response that depends on the log is parked
//! until all earlier records are committed, so clients see only committed state even though the machine runs ahead. If
//! uncommitted records are lost in a leader change, the whole shard is dropped and reloaded, so no rollback is needed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use goatq_storage::transaction::{TxnEnd, TxnWriter};
use tokio::sync::oneshot;

use super::batch;
use super::log::{CoordinatorLog, LogPermit, WriteError};
use super::machine::{CallId, Effects, Job, Now, Position, Release, StateMachine, TimerChange};
use super::timer::TimerQueue;

/// Timers per tick, which bounds how long the shard lock is held when many sessions expire together.
const TIMERS_PER_TICK: usize = 256;

/// The reason a call got no response from the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// This node does not own the shard.
    #[error("this node is not the coordinator")]
    NotCoordinator,
    /// The shard's log is still being replayed.
    #[error("the coordinator is loading")]
    Loading,
    /// The shard has too many pending calls.
    #[error("the coordinator has too many pending requests")]
    Overloaded,
    /// The write that the response depends on failed.
    #[error(transparent)]
    Write(#[from] WriteError),
}

/// Classifies a [`CallError`] by what the caller should do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallErrorKind {
    /// Find the new coordinator.
    NotCoordinator,
    /// Retry shortly.
    Loading,
    /// Retry later. The request may still take effect.
    NotAvailable,
    /// The caller cannot recover.
    Unexpected,
}

impl CallError {
    /// Classifies the error; see [`CallErrorKind`].
    pub(crate) fn kind(self) -> CallErrorKind {
        match self {
            Self::NotCoordinator | Self::Write(WriteError::NotLeader | WriteError::Storage) => {
                CallErrorKind::NotCoordinator
            }
            Self::Loading | Self::Overloaded => CallErrorKind::Loading,
            Self::Write(WriteError::TimedOut) => CallErrorKind::NotAvailable,
            Self::Write(WriteError::TooLarge | WriteError::ProducerFenced | WriteError::CoordinatorFenced) => {
                CallErrorKind::Unexpected
            }
        }
    }
}

/// Per-shard limits.
#[derive(Debug, Clone, Copy)]
pub struct ShardLimits {
    /// How long a response may wait for a commit.
    pub write_timeout: Duration,
    /// Maximum number of pending calls.
    pub max_calls: usize,
    /// Bytes read at a time while loading.
    pub load_bytes: usize,
}

/// Receives the response to a call.
pub(super) type ResponseReceiver<M> = oneshot::Receiver<Result<<M as StateMachine>::Response, CallError>>;

/// Responses and a write token waiting for the log to commit up to `end`.
struct InFlight<M: StateMachine> {
    end: i64,
    deadline: Duration,
    written: Option<M::Written>,
    replies: Vec<(CallId, M::Response)>,
}

/// The conditions on which the shard's driver must wake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Wakeup {
    /// The earliest timer or write deadline.
    pub(super) deadline: Option<Duration>,
    /// The next high watermark that a pending write is waiting for.
    pub(super) commit: Option<i64>,
    /// Whether the shard waits only for the permit to append.
    pub(super) permit: bool,
}

impl Wakeup {
    /// Returns whether a driver waiting on `before` would wake too late for `self`.
    pub(super) fn sooner_than(&self, before: &Self) -> bool {
        let earlier = match (self.deadline, before.deadline) {
            (Some(now), Some(then)) => now < then,
            (Some(_), None) => true,
            (None, _) => false,
        };
        earlier || (self.permit && !before.permit) || (self.commit.is_some() && before.commit.is_none())
    }
}

/// This node no longer leads the partition in the shard's epoch, so the shard must be dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LeadershipLost;

/// A loaded shard.
pub(super) struct ShardCore<M: StateMachine> {
    log: Arc<dyn CoordinatorLog>,
    limits: ShardLimits,
    machine: M,
    timers: TimerQueue<M::Timer>,
    calls: BTreeMap<CallId, oneshot::Sender<Result<M::Response, CallError>>>,
    next_call: u64,
    /// The requests that wait, in order, until the log is no longer paused. `max_calls` bounds them.
    deferred: VecDeque<(CallId, M::Request)>,
    /// Whether the log has withheld a permit. The machine then gets no event until a tick has one.
    is_paused: bool,
    in_flight: VecDeque<InFlight<M>>,
    jobs: VecDeque<Job<M::Request>>,
    log_limiter: SharedLogLimiter,
    /// The log end offset after this shard's last append or load.
    appended: i64,
}

impl<M: StateMachine> ShardCore<M> {
    /// Wraps a machine that has replayed the log up to `loaded_end`. Call [`Self::start`] next.
    pub(super) fn new(machine: M, log: Arc<dyn CoordinatorLog>, limits: ShardLimits, loaded_end: i64) -> Self {
        Self {
            log,
            limits,
            machine,
            timers: TimerQueue::new(),
            calls: BTreeMap::new(),
            next_call: 0,
            deferred: VecDeque::new(),
            is_paused: false,
            in_flight: VecDeque::new(),
            jobs: VecDeque::new(),
            log_limiter: SharedLogLimiter::default(),
            appended: loaded_end,
        }
    }

    /// Lets the machine set its first timers.
    pub(super) fn start(&mut self, permit: &dyn LogPermit, now: Now) -> Result<(), LeadershipLost> {
        let effects = self.machine.on_loaded(now);
        self.run(permit, effects, now)
    }

    /// Passes a request to the machine.
    pub(super) fn call(&mut self, request: M::Request, now: Now) -> (ResponseReceiver<M>, Result<(), LeadershipLost>) {
        let (sender, receiver) = oneshot::channel();
        if self.calls.len() >= self.limits.max_calls {
            let _ = sender.send(Err(CallError::Overloaded));
            return (receiver, Ok(()));
        }
        self.calls.insert(CallId(self.next_call), sender);
        (receiver, self.dispatch(request, now))
    }

    pub(super) fn has_jobs(&self) -> bool {
        !self.jobs.is_empty()
    }

    pub(super) fn next_job(&mut self) -> Option<Job<M::Request>> {
        self.jobs.pop_front()
    }

    /// Passes a job's result to the machine, however many calls are pending.
    pub(super) fn finish_job(&mut self, result: M::Request, now: Now) -> Result<(), LeadershipLost> {
        self.dispatch(result, now)
    }

    fn dispatch(&mut self, request: M::Request, now: Now) -> Result<(), LeadershipLost> {
        let call = CallId(self.next_call);
        self.next_call = self.next_call.wrapping_add(1);
        let Some(permit) = self.try_permit() else {
            self.is_paused = true;
            self.deferred.push_back((call, request));
            return Ok(());
        };
        debug_assert!(self.deferred.is_empty(), "no request overtakes a deferred one");
        self.run_request(&*permit, call, request, now)
    }

    fn try_permit(&self) -> Option<Box<dyn LogPermit>> {
        if self.is_paused { None } else { self.log.clone().try_permit() }
    }

    fn run_request(
        &mut self,
        permit: &dyn LogPermit,
        call: CallId,
        request: M::Request,
        now: Now,
    ) -> Result<(), LeadershipLost> {
        self.machine.on_committed(self.log.high_watermark());
        let effects = self.machine.on_request(call, request, now);
        self.run(permit, effects, now)
    }

    /// Appends and replays a transaction marker. Returns the offset the high watermark must reach for it to be
    /// committed.
    pub(super) fn end_transaction(&mut self, end: &TxnEnd, time_ms: i64) -> Result<i64, WriteError> {
        // The marker's sender retries.
        let permit = self.try_permit().ok_or(WriteError::TimedOut)?;
        let offset = permit.end_transaction(end, time_ms)?;
        debug_assert!(offset >= self.appended, "a marker follows the records that the shard has replayed");
        self.machine.on_committed(self.log.high_watermark());
        self.machine.replay_transaction_end(offset, end.producer.id, end.committed);
        self.appended = offset.saturating_add(1);
        Ok(self.appended)
    }

    /// Processes commits, deferred requests, due timers and write timeouts.
    pub(super) fn tick(&mut self, now: Now) -> Result<(), LeadershipLost> {
        let permit = self.log.clone().try_permit();
        self.is_paused = permit.is_none();
        let Some(permit) = permit.as_deref() else { return Ok(()) };
        self.run(permit, Effects::default(), now)?;
        // Before the timers, so that a heartbeat that has waited keeps its session.
        for (call, request) in std::mem::take(&mut self.deferred) {
            self.run_request(permit, call, request, now)?;
        }
        // Bound the loop so that a timer that keeps rescheduling itself for now cannot starve other work.
        for _ in 0..self.timers.len().min(TIMERS_PER_TICK) {
            let Some(timer) = self.timers.pop_due(now.monotonic) else { break };
            let effects = self.machine.on_timer(timer, now);
            self.run(permit, effects, now)?;
        }
        while self.in_flight.front().is_some_and(|waiting| waiting.deadline <= now.monotonic) {
            let Some(expired) = self.in_flight.pop_front() else { break };
            for (call, _) in expired.replies {
                self.respond(call, Err(WriteError::TimedOut.into()));
            }
            if let Some(token) = expired.written {
                let effects = self.machine.on_written(token, Err(WriteError::TimedOut), now);
                self.run(permit, effects, now)?;
            }
        }
        Ok(())
    }

    /// Returns what to wait for before the next [`Self::tick`].
    pub(super) fn next_wakeup(&self) -> Wakeup {
        if self.is_paused {
            return Wakeup { permit: true, ..Wakeup::default() };
        }
        let write = self.in_flight.front();
        let deadline = self.timers.next().into_iter().chain(write.map(|waiting| waiting.deadline)).min();
        Wakeup { deadline, commit: write.map(|waiting| waiting.end), permit: false }
    }

    /// Returns the state machine.
    pub(super) fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the shard's log.
    pub(super) fn log(&self) -> &Arc<dyn CoordinatorLog> {
        &self.log
    }

    /// Returns the log end offset after this shard's last append or load.
    pub(super) fn appended(&self) -> i64 {
        self.appended
    }

    /// Returns whether the entire log is committed.
    pub(super) fn is_committed(&self) -> bool {
        self.log.high_watermark() >= self.log.end_offset()
    }

    /// Fails all pending calls.
    pub(super) fn fail_all(&mut self, error: CallError) {
        self.in_flight.clear();
        for (_, sender) in std::mem::take(&mut self.calls) {
            let _ = sender.send(Err(error));
        }
    }

    fn run(&mut self, permit: &dyn LogPermit, first: Effects<M>, now: Now) -> Result<(), LeadershipLost> {
        let mut queue = VecDeque::from([first]);
        loop {
            while let Some(effects) = queue.pop_front() {
                self.apply(permit, effects, now, &mut queue)?;
            }
            let high_watermark = self.log.high_watermark();
            while self.in_flight.front().is_some_and(|waiting| waiting.end <= high_watermark) {
                let Some(done) = self.in_flight.pop_front() else { break };
                for (call, response) in done.replies {
                    self.respond(call, Ok(response));
                }
                if let Some(token) = done.written {
                    queue.push_back(self.machine.on_written(token, Ok(()), now));
                }
            }
            if queue.is_empty() {
                return Ok(());
            }
        }
    }

    fn apply(
        &mut self,
        permit: &dyn LogPermit,
        effects: Effects<M>,
        now: Now,
        queue: &mut VecDeque<Effects<M>>,
    ) -> Result<(), LeadershipLost> {
        for change in effects.timers {
            match change {
                TimerChange::Set(key, at) => self.timers.set(key, at),
                TimerChange::Cancel(key) => self.timers.cancel(&key),
            }
        }
        self.jobs.extend(effects.job);
        let written = match self.append(permit, effects.records, (effects.divisible, effects.transaction), now) {
            Ok(()) => effects.written,
            Err(WriteError::NotLeader) => return Err(LeadershipLost),
            Err(error) => {
                if error == WriteError::TooLarge {
                    log_limited!(
                        self.log_limiter,
                        warn,
                        limit = self.log.max_batch_bytes(),
                        "a coordinator refused a request whose records are too large; raise max.message.bytes of its \
                         internal topic above the limit"
                    );
                }
                if let Some(token) = effects.written {
                    queue.push_back(self.machine.on_written(token, Err(error), now));
                }
                for (call, response, release) in effects.replies {
                    let respond = if release == Release::Now { Ok(response) } else { Err(error.into()) };
                    self.respond(call, respond);
                }
                return Ok(());
            }
        };
        let mut parked = Vec::new();
        for (call, response, release) in effects.replies {
            match release {
                Release::Now | Release::Appended => self.respond(call, Ok(response)),
                Release::Committed => parked.push((call, response)),
            }
        }
        if written.is_some() || !parked.is_empty() {
            let deadline = now.monotonic.saturating_add(self.limits.write_timeout);
            debug_assert!(
                self.in_flight.back().is_none_or(|last| last.end <= self.appended),
                "responses wait for their commits in log order"
            );
            self.in_flight.push_back(InFlight { end: self.appended, deadline, written, replies: parked });
        }
        Ok(())
    }

    fn append(
        &mut self,
        permit: &dyn LogPermit,
        records: Vec<M::Record>,
        (divisible, transaction): (bool, Option<TxnWriter>),
        now: Now,
    ) -> Result<(), WriteError> {
        let mut records = records.into_iter();
        let producer = transaction.map(|transaction| transaction.producer);
        let admission = transaction.and_then(|transaction| transaction.admission);
        while !records.as_slice().is_empty() {
            let part =
                batch::encode_next(records.as_slice().iter().map(M::encode), divisible, self.log.max_batch_bytes())?;
            let bytes = batch::build(&part, producer, now.wall_ms).ok_or(WriteError::TooLarge)?;
            let mut offset = permit.append(bytes, admission, now.wall_ms)?;
            debug_assert!(offset >= self.appended, "a log keeps the records that its shard has replayed");
            debug_assert!(divisible || part.len() == records.len(), "the records of an event are one atomic batch");
            self.machine.on_committed(self.log.high_watermark());
            for record in records.by_ref().take(part.len()) {
                let producer_id = producer.map(|producer| producer.id);
                self.machine.replay(Position { offset, timestamp_ms: now.wall_ms, producer_id }, record);
                offset = offset.saturating_add(1);
            }
            self.appended = offset;
        }
        Ok(())
    }

    fn respond(&mut self, call: CallId, respond: Result<M::Response, CallError>) {
        if let Some(sender) = self.calls.remove(&call) {
            // The client may have disconnected.
            let _ = sender.send(respond);
        }
    }
}
