//! Test support: an in-memory log that can stall commits and fail writes, and a shard that runs on it with a manual
//! clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use goatq_protocol::record::Batch;
use goatq_protocol::record::control::EndTxnMarker;
use goatq_storage::log::Batches;
use goatq_storage::transaction::{TxnEnd, VerificationGuard};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::load::load;
use super::log::{CoordinatorLog, LogPermit, LogReadError, WriteError};
use super::machine::{Now, StateMachine};
use super::shard::{CallError, ShardCore, ShardLimits};

/// Wall-clock time at monotonic time 0.
pub(crate) const WALL_START_MS: i64 = 1_000_000;

/// An in-memory coordinator log.
pub(crate) struct MemoryLog {
    state: Mutex<State>,
    high_watermark: watch::Sender<i64>,
}

#[derive(Default)]
struct State {
    batches: Vec<Bytes>,
    end: i64,
    stalled: bool,
    paused: bool,
    append_error: Option<WriteError>,
}

impl MemoryLog {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(State::default()), high_watermark: watch::Sender::new(0) })
    }

    /// Returns a fully committed copy of the log.
    pub(crate) fn copy(&self) -> Arc<Self> {
        let state = self.state.lock();
        let copy = State { batches: state.batches.clone(), end: state.end, ..State::default() };
        Arc::new(Self { high_watermark: watch::Sender::new(copy.end), state: Mutex::new(copy) })
    }

    /// Stalls (`true`) or resumes (`false`) commits.
    pub(crate) fn stall_commits(&self, stalled: bool) {
        let mut state = self.state.lock();
        state.stalled = stalled;
        if !stalled {
            self.high_watermark.send_replace(state.end);
        }
    }

    /// Pauses (`true`) or resumes (`false`) appends.
    pub(crate) fn pause(&self, paused: bool) {
        self.state.lock().paused = paused;
        self.high_watermark.send_modify(|_| {});
    }

    /// Makes every append fail with this error, or succeed again if `None`.
    pub(crate) fn fail_appends(&self, append_error: Option<WriteError>) {
        self.state.lock().append_error = append_error;
        self.high_watermark.send_modify(|_| {});
    }

    /// Returns the batches from `index` onwards.
    pub(crate) fn batches_from(&self, index: usize) -> Vec<Bytes> {
        self.state.lock().batches.get(index..).unwrap_or_default().to_vec()
    }
}

impl LogPermit for Arc<MemoryLog> {
    fn end_transaction(&self, end: &TxnEnd, now_ms: i64) -> Result<i64, WriteError> {
        let marker = EndTxnMarker { committed: end.committed, coordinator_epoch: end.coordinator_epoch };
        let batch = marker.to_batch(end.producer.id, end.producer.epoch, now_ms).map_err(|_| WriteError::TooLarge)?;
        self.append(batch.to_bytes(), None, now_ms)
    }

    fn append(&self, batch: Bytes, _admission: Option<VerificationGuard>, _now_ms: i64) -> Result<i64, WriteError> {
        let mut state = self.state.lock();
        assert!(!state.paused, "an append to a paused log blocks its thread");
        if let Some(append_error) = state.append_error {
            return Err(append_error);
        }
        if batch.len() > self.max_batch_bytes() {
            return Err(WriteError::TooLarge);
        }
        let mut batch = Batch::parse(batch).map_err(|_| WriteError::Storage)?;
        let base = state.end;
        batch.assign(base, 0).map_err(|_| WriteError::Storage)?;
        state.end = batch.header().next_offset();
        state.batches.push(batch.to_bytes());
        if !state.stalled {
            self.high_watermark.send_replace(state.end);
        }
        Ok(base)
    }
}

impl CoordinatorLog for MemoryLog {
    fn try_permit(self: Arc<Self>) -> Option<Box<dyn LogPermit>> {
        if self.state.lock().paused { None } else { Some(Box::new(self)) }
    }

    fn permit(self: Arc<Self>) -> BoxFuture<'static, Box<dyn LogPermit>> {
        let mut changes = self.high_watermark.subscribe();
        Box::pin(async move {
            while self.state.lock().paused && changes.changed().await.is_ok() {}
            Box::new(self) as Box<dyn LogPermit>
        })
    }

    fn start_offset(&self) -> i64 {
        0
    }

    fn end_offset(&self) -> i64 {
        self.state.lock().end
    }

    fn high_watermark(&self) -> i64 {
        *self.high_watermark.borrow()
    }

    fn committed(&self, end: i64) -> BoxFuture<'_, Result<(), WriteError>> {
        let mut changes = self.high_watermark.subscribe();
        async move {
            loop {
                if self.state.lock().append_error == Some(WriteError::NotLeader) {
                    return Err(WriteError::NotLeader);
                }
                if *changes.borrow_and_update() >= end {
                    return Ok(());
                }
                changes.changed().await.map_err(|_| WriteError::NotLeader)?;
            }
        }
        .boxed()
    }

    fn read(&self, offset: i64, max_bytes: usize) -> BoxFuture<'_, Result<Batches, LogReadError>> {
        let high_watermark = self.high_watermark();
        let mut remaining = max_bytes;
        let mut chunks = Vec::new();
        let mut next_offset = high_watermark;
        for batch in &self.state.lock().batches {
            let header = Batch::parse(batch.clone()).map(|batch| *batch.header());
            let Ok(header) = header else { break };
            if header.last_offset() < offset {
                continue;
            }
            if header.base_offset >= high_watermark || (remaining < batch.len() && !chunks.is_empty()) {
                break;
            }
            remaining = remaining.saturating_sub(batch.len());
            next_offset = header.next_offset();
            // The tail cache splits batches too.
            chunks.extend([batch.slice(..batch.len() / 2), batch.slice(batch.len() / 2..)]);
        }
        async move { Ok(Batches::new(chunks, next_offset)) }.boxed()
    }

    fn max_batch_bytes(&self) -> usize {
        100_000
    }
}

/// A manually driven shard on a [`MemoryLog`].
pub(crate) struct TestShard<M: StateMachine> {
    pub(crate) log: Arc<MemoryLog>,
    pub(crate) now: Now,
    make: Box<dyn Fn() -> M>,
    core: ShardCore<M>,
}

/// Receives the response to a call.
pub(crate) type PendingResponse<R> = oneshot::Receiver<Result<R, CallError>>;

const LIMITS: ShardLimits =
    ShardLimits { write_timeout: Duration::from_secs(5), max_calls: 10_000, load_bytes: 10_000 };

impl<M: StateMachine> TestShard<M> {
    /// Creates a shard on an empty log.
    pub(crate) fn new(make: impl Fn() -> M + 'static) -> Self {
        let now = Now { monotonic: Duration::ZERO, wall_ms: WALL_START_MS, expiry_delay_ms: Some(0) };
        let log = MemoryLog::new();
        let mut core = ShardCore::new(make(), log.clone(), LIMITS, 0);
        core.start(&log, now).expect("the test shard keeps its leadership");
        Self { log, now, make: Box::new(make), core }
    }

    pub(crate) fn machine(&self) -> &M {
        self.core.machine()
    }

    pub(crate) fn call(&mut self, request: M::Request) -> PendingResponse<M::Response> {
        let (receiver, result) = self.core.call(request, self.now);
        result.expect("the test shard keeps its leadership");
        receiver
    }

    /// Writes a transaction marker.
    pub(crate) fn end_transaction(&mut self, end: &TxnEnd) {
        self.core.end_transaction(end, self.now.wall_ms).expect("the test shard keeps its leadership");
    }

    /// Advances the clock, firing each timer at its own deadline.
    pub(crate) fn advance(&mut self, by: Duration) {
        let until = self.now.monotonic + by;
        self.tick();
        while let Some(next) = self.core.next_wakeup().deadline.filter(|next| *next <= until) {
            self.set_time(next.max(self.now.monotonic));
            self.tick();
        }
        self.set_time(until);
        self.tick();
    }

    /// Runs the waiting jobs, and returns their number.
    pub(crate) fn run_jobs(&mut self) -> usize {
        let mut count = 0;
        while let Some(job) = self.core.next_job() {
            self.core.finish_job(job(), self.now).expect("the test shard keeps its leadership");
            count += 1;
        }
        count
    }

    /// Processes commits and due timers.
    pub(crate) fn tick(&mut self) {
        self.core.tick(self.now).expect("the test shard keeps its leadership");
    }

    fn set_time(&mut self, monotonic: Duration) {
        let ms = i64::try_from(monotonic.as_millis()).expect("tests are short");
        self.now = Now { monotonic, wall_ms: WALL_START_MS + ms, ..self.now };
    }

    /// Replays the whole log, including uncommitted records, into a fresh machine.
    pub(crate) fn replayed(&self) -> M {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("failed to build the Tokio runtime");
        let (machine, _) =
            runtime.block_on(load((self.make)(), &*self.log.copy(), LIMITS.load_bytes)).expect("readable");
        machine
    }

    /// Drops and reloads the shard, as a leader change would.
    pub(crate) fn reload(&mut self) {
        self.core.fail_all(CallError::NotCoordinator);
        let machine = self.replayed();
        self.core = ShardCore::new(machine, self.log.clone(), LIMITS, self.log.end_offset());
        self.core.start(&self.log, self.now).expect("the test shard keeps its leadership");
        self.tick();
    }
}
