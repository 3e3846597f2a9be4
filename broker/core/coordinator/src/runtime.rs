//! The coordinator runtime: one shard for each internal topic partition this node leads.
//!
//! A shard is loaded by replaying its log, and dropped when leadership ends. Requests run on the calling thread under a
//! short per-shard lock, while one task per shard waits for commits and timers. The group, transaction and share
//! coordinators each implement [`machine::StateMachine`].

pub mod background;
mod batch;
mod driver;
mod load;
mod load_tracker;
pub mod log;
pub mod machine;
pub mod shard;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod timer;

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_runtime::clock::Clock;
use goatq_storage::transaction::TxnEnd;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use background::Background;
use load_tracker::LoadTracker;
use log::{CoordinatorLog, LogPermit, WriteError};
use machine::{Job, Now, StateMachine};
use shard::{CallError, LeadershipLost, ShardCore, ShardLimits, Wakeup};

/// Creates an empty state machine for a partition and leader epoch.
pub type MakeMachine<M> = Arc<dyn Fn(i32, i32) -> M + Send + Sync>;

/// The runtime's dependencies.
pub struct RuntimeParts<M: StateMachine> {
    /// The coordinator's name in log messages.
    pub name: &'static str,
    /// Source of time.
    pub clock: Arc<dyn Clock>,
    /// Per-shard limits.
    pub limits: ShardLimits,
    /// Runs the jobs of all shards.
    pub background: Background,
    /// Tracks the shard tasks.
    pub tasks: TaskTracker,
    /// Stops all shards.
    pub cancel: CancellationToken,
    /// Creates a partition's state machine.
    pub make: MakeMachine<M>,
}

/// All shards of one coordinator on this node.
pub struct Runtime<M: StateMachine> {
    parts: RuntimeParts<M>,
    loads: LoadTracker,
    shards: RwLock<BTreeMap<i32, Arc<Shard<M>>>>,
}

/// A shard, which may be loading, active or closed.
struct Shard<M: StateMachine> {
    partition: i32,
    epoch: i32,
    phase: Mutex<Phase<M>>,
    /// Wakes the driver when there is an earlier deadline or a new commit to wait for.
    wake: Notify,
    /// Wakes the driver when there is a job to run.
    has_jobs: Notify,
    cancel: CancellationToken,
}

enum Phase<M: StateMachine> {
    Loading,
    Active(Box<ShardCore<M>>),
    Closed,
}

impl<M: StateMachine> Runtime<M> {
    /// Creates a runtime with no shards.
    pub fn new(parts: RuntimeParts<M>) -> Self {
        let loads = LoadTracker::new(parts.name, parts.clock.clone());
        Self { parts, loads, shards: RwLock::new(BTreeMap::new()) }
    }

    /// Starts loading a shard from `log` after this node becomes leader in `epoch`. Does nothing if the shard already
    /// has that epoch or a later one. Must be called from a Tokio runtime.
    pub fn elected(&self, partition: i32, epoch: i32, log: Arc<dyn CoordinatorLog>) {
        let shard = Arc::new(Shard {
            partition,
            epoch,
            phase: Mutex::new(Phase::Loading),
            wake: Notify::new(),
            has_jobs: Notify::new(),
            cancel: self.parts.cancel.child_token(),
        });
        {
            let mut shards = self.shards.write();
            if shards.get(&partition).is_some_and(|known| known.epoch >= epoch) {
                return;
            }
            if let Some(old) = shards.insert(partition, shard.clone()) {
                old.close();
            }
        }
        let driver = driver::Driver {
            name: self.parts.name,
            shard,
            log,
            clock: self.parts.clock.clone(),
            limits: self.parts.limits,
            background: self.parts.background.clone(),
            make: self.parts.make.clone(),
        };
        self.parts.tasks.spawn(driver.run(self.loads.begin()));
    }

    /// Unloads a shard after this node loses leadership in `epoch`. Ignored if the shard has a later epoch.
    pub fn resigned(&self, partition: i32, epoch: i32) {
        let mut shards = self.shards.write();
        if shards.get(&partition).is_some_and(|shard| shard.epoch <= epoch)
            && let Some(shard) = shards.remove(&partition)
        {
            shard.close();
        }
    }

    /// Returns the partition and epoch of every shard, including those still loading.
    pub fn partitions(&self) -> Vec<(i32, i32)> {
        self.shards.read().iter().map(|(partition, shard)| (*partition, shard.epoch)).collect()
    }

    /// Returns whether a shard exists for the partition, in any phase.
    pub fn has_shard(&self, partition: i32) -> bool {
        self.shards.read().contains_key(&partition)
    }

    /// Returns whether the partition has a shard that is no longer loading.
    pub fn is_loaded(&self, partition: i32) -> bool {
        let shard = self.shards.read().get(&partition).cloned();
        shard.is_some_and(|shard| !matches!(*shard.phase.lock(), Phase::Loading))
    }

    /// Sends a request to a partition's shard and waits for the response.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn call(&self, partition: i32, request: M::Request) -> Result<M::Response, CallError> {
        let shard = self.shards.read().get(&partition).cloned().ok_or(CallError::NotCoordinator)?;
        let receiver = shard.call(request, &*self.parts.clock)?;
        receiver.await.unwrap_or(Err(CallError::NotCoordinator))
    }

    /// Sends a request to every shard, and returns the responses in partition order. Other tasks run between the
    /// shards.
    pub async fn call_all(&self, request: impl Fn() -> M::Request) -> Vec<Result<M::Response, CallError>> {
        let shards: Vec<_> = self.shards.read().values().cloned().collect();
        let mut receivers = Vec::new();
        for shard in shards {
            receivers.push(shard.call(request(), &*self.parts.clock));
            tokio::task::yield_now().await;
        }
        let mut responses = Vec::new();
        for receiver in receivers {
            responses.push(match receiver {
                Ok(receiver) => receiver.await.unwrap_or(Err(CallError::NotCoordinator)),
                Err(error) => Err(error),
            });
        }
        responses
    }

    /// Writes a transaction marker to a shard's log and waits for it to commit.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn end_transaction(&self, partition: i32, end: &TxnEnd, time_ms: i64) -> Result<(), CallError> {
        let shard = self.shards.read().get(&partition).cloned().ok_or(CallError::NotCoordinator)?;
        let (log, end) = shard.end_transaction(end, time_ms)?;
        let committed = tokio::time::timeout(self.parts.limits.write_timeout, log.committed(end)).await;
        Ok(committed.unwrap_or(Err(WriteError::TimedOut))?)
    }

    /// Visits the state machine of each loaded shard in partition order, until `visit` breaks. The state includes
    /// uncommitted records.
    pub fn inspect(&self, mut visit: impl FnMut(&M) -> std::ops::ControlFlow<()>) {
        let shards: Vec<_> = self.shards.read().values().cloned().collect();
        for shard in shards {
            if let Phase::Active(core) = &*shard.phase.lock()
                && visit(core.machine()).is_break()
            {
                return;
            }
        }
    }

    /// Replays each loaded shard's log into a fresh state machine and compares it with the live one using `is_same`.
    /// Shards with uncommitted or concurrent writes are skipped. Returns the partition, epoch and result of each
    /// comparison.
    pub async fn audit(&self, is_same: impl Fn(&M, &M) -> bool) -> Vec<(i32, i32, bool)> {
        let shards: Vec<_> = self.shards.read().values().cloned().collect();
        let mut compared = Vec::new();
        for shard in shards {
            let log = match &*shard.phase.lock() {
                Phase::Active(core) if core.is_committed() => core.log().clone(),
                _ => continue,
            };
            let empty = (self.parts.make)(shard.partition, shard.epoch);
            let Ok((replayed, loaded)) = load::load(empty, &*log, self.parts.limits.load_bytes).await else { continue };
            if let Phase::Active(core) = &*shard.phase.lock()
                && core.appended() == loaded.end
            {
                compared.push((shard.partition, shard.epoch, is_same(core.machine(), &replayed)));
            }
        }
        compared
    }

    /// Unloads all shards and fails their pending calls.
    pub fn shut_down(&self) {
        self.parts.cancel.cancel();
        for (_, shard) in std::mem::take(&mut *self.shards.write()) {
            shard.close();
        }
    }
}

impl<M: StateMachine> Shard<M> {
    /// Reads the clock under the lock, so that requests run in the order of their times.
    fn call(&self, request: M::Request, clock: &dyn Clock) -> Result<shard::ResponseReceiver<M>, CallError> {
        let mut phase = self.phase.lock();
        let core = match &mut *phase {
            Phase::Loading => return Err(CallError::Loading),
            Phase::Closed => return Err(CallError::NotCoordinator),
            Phase::Active(core) => core,
        };
        let before = core.next_wakeup();
        let (receiver, result) = core.call(request, now(clock));
        if core.has_jobs() {
            self.has_jobs.notify_one();
        }
        let sooner = core.next_wakeup().sooner_than(&before);
        if result.is_err() {
            drop(phase);
            self.close();
        } else if sooner {
            drop(phase);
            self.wake.notify_one();
        }
        Ok(receiver)
    }

    fn end_transaction(&self, end: &TxnEnd, time_ms: i64) -> Result<(Arc<dyn CoordinatorLog>, i64), CallError> {
        let mut phase = self.phase.lock();
        let core = match &mut *phase {
            Phase::Loading => return Err(CallError::Loading),
            Phase::Closed => return Err(CallError::NotCoordinator),
            Phase::Active(core) => core,
        };
        let log = core.log().clone();
        let ended = core.end_transaction(end, time_ms);
        drop(phase);
        if ended == Err(WriteError::NotLeader) {
            self.close();
        }
        Ok((log, ended?))
    }

    /// Activates a loaded shard, unless it was closed while loading.
    fn activate(&self, mut core: ShardCore<M>, permit: &dyn LogPermit, now: Now) -> Result<(), LeadershipLost> {
        let mut phase = self.phase.lock();
        if matches!(*phase, Phase::Closed) {
            return Err(LeadershipLost);
        }
        core.start(permit, now)?;
        *phase = Phase::Active(Box::new(core));
        Ok(())
    }

    fn tick(&self, now: Now) -> Result<Wakeup, LeadershipLost> {
        match &mut *self.phase.lock() {
            Phase::Active(core) => {
                core.tick(now)?;
                if core.has_jobs() {
                    self.has_jobs.notify_one();
                }
                Ok(core.next_wakeup())
            }
            Phase::Loading | Phase::Closed => Err(LeadershipLost),
        }
    }

    fn next_job(&self) -> Option<Job<M::Request>> {
        match &mut *self.phase.lock() {
            Phase::Active(core) => core.next_job(),
            Phase::Loading | Phase::Closed => None,
        }
    }

    fn finish_job(&self, result: M::Request, clock: &dyn Clock) -> Result<(), LeadershipLost> {
        match &mut *self.phase.lock() {
            Phase::Active(core) => core.finish_job(result, now(clock))?,
            Phase::Loading | Phase::Closed => return Err(LeadershipLost),
        }
        self.wake.notify_one();
        Ok(())
    }

    fn close(&self) {
        self.cancel.cancel();
        let before = std::mem::replace(&mut *self.phase.lock(), Phase::Closed);
        if let Phase::Active(mut core) = before {
            core.fail_all(CallError::NotCoordinator);
        }
    }
}

fn now(clock: &dyn Clock) -> Now {
    Now { monotonic: clock.monotonic(), wall_ms: clock.wall_ms(), expiry_delay_ms: clock.deletion_delay_ms() }
}
