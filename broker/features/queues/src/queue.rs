//! A queue loaded on its leader: connects the scheduler to members, the log, the index file and the share coordinator.
//!
//! Requests call the scheduler under its lock. One task runs four loops until the leadership or the state epoch ends:
//! [`intake`] feeds the scheduler, [`writes`] persists its ledger and its dead letters, and [`probes`] retries reads.

mod backlog;
mod handover;
mod index_file;
mod intake;
mod probes;
mod receipts;
mod records;
mod writes;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use goatq_coordinator::runtime::machine::Now;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::ShareKey;
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::{Partition, PartitionReadError};
use goatq_runtime::purgatory::OffsetGate;
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_runtime::telemetry::metrics::queues::Outcome;
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use super::Shares;
use super::loaded::AcknowledgeError;
use super::memory::{PartitionMemory, QUEUE_BYTES};
use super::partition::{AcknowledgeType, HeldLock};
use super::read::is_unreadable;
use super::scheduler::ledger::Ledger;
use super::scheduler::{Allowance, Grant, Holder, QueueRules, Scheduler};
use super::stats::QueueStats;
pub use backlog::Preview;
use records::GrantedRecords;

/// How many workers read a queue's log at a time. Each holds a whole batch, however little of it the worker gets.
const MAX_READS: usize = 32;
/// How long the queue's figures and `cluster doctor` show a loss.
const LOSS_SHOWN: Duration = Duration::from_secs(3_600);

/// One group's queue on a partition that this node leads.
pub struct Queue {
    /// The queue's task breaks this cycle when it ends, by evicting the queue.
    shares: Arc<Shares>,
    key: ShareKey,
    partition: Arc<Partition>,
    leader_epoch: i32,
    scheduler: Mutex<Scheduler>,
    /// Locked after the scheduler.
    memory: Mutex<PartitionMemory>,
    /// Callers that wait for the next write. Bounded by the number of requests in flight.
    flushing: Mutex<Vec<oneshot::Sender<Result<(), ShareStateError>>>>,
    /// Whether the last write failed. Members get no records then, because they could not acknowledge them.
    is_failing: AtomicBool,
    /// Whether a drain has refused a worker, whose fetch may still wait.
    has_withheld: AtomicBool,
    /// Whether the group's offsets may have been reset since the last write.
    may_be_reset: AtomicBool,
    /// The records that were deleted while unfinished, and when that last happened.
    loss: Mutex<(u64, Duration)>,
    /// When a worker without a session last purged the queue.
    purged_at: Mutex<Option<Duration>>,
    /// The fetches that wait for records.
    idle: AtomicUsize,
    /// Advances whenever records may have become available.
    availability: Arc<OffsetGate>,
    intake_stepped: Notify,
    /// See [`MAX_READS`].
    reads: Semaphore,
    wake_intake: Notify,
    wake_ledger: Notify,
    /// Starts the next write without waiting for a backoff, or for the write in flight.
    write_at_once: Notify,
    wake_dead_letters: Notify,
    wake_probes: Notify,
    stopped: CancellationToken,
}

impl QueueRules {
    fn isolation(&self) -> Isolation {
        if self.share.read_committed { Isolation::LastStableOffset } else { Isolation::HighWatermark }
    }
}

impl Queue {
    /// Creates a queue and starts its task.
    pub(crate) fn start(
        shares: &Arc<Shares>,
        key: ShareKey,
        (partition, leader_epoch): (&Arc<Partition>, i32),
        mut ledger: Ledger,
        locks: &[Run<HeldLock>],
    ) -> Arc<Self> {
        // An unclean election can shorten the log.
        ledger.truncate(partition.log_end_offset());
        let rules = shares.queue_rules(&key.group, partition);
        let jitter = StdRng::from_rng(&mut *shares.rng.lock());
        let mut scheduler = Scheduler::new(ledger, rules, jitter, shares.now());
        scheduler.adopt(locks, shares.now());
        if shares.planted.is_some_and(|planted| planted.forgets_queue_locks()) {
            scheduler.forget_locks(shares.now());
        }
        let queue = Arc::new(Self {
            shares: shares.clone(),
            memory: Mutex::new(PartitionMemory::new(shares.pool(), &key, QUEUE_BYTES)),
            key,
            partition: partition.clone(),
            leader_epoch,
            scheduler: Mutex::new(scheduler),
            flushing: Mutex::default(),
            is_failing: AtomicBool::new(false),
            has_withheld: AtomicBool::new(false),
            may_be_reset: AtomicBool::new(false),
            loss: Mutex::default(),
            purged_at: Mutex::default(),
            idle: AtomicUsize::new(0),
            availability: OffsetGate::new(0),
            intake_stepped: Notify::new(),
            reads: Semaphore::new(MAX_READS),
            wake_intake: Notify::new(),
            wake_ledger: Notify::new(),
            write_at_once: Notify::new(),
            wake_dead_letters: Notify::new(),
            wake_probes: Notify::new(),
            stopped: shares.cancel.child_token(),
        });
        partition.add_handover_listener(Arc::<Self>::downgrade(&queue));
        let running = Running(queue.clone());
        shares.tasks.spawn(running.run());
        queue
    }

    /// Returns whether the queue runs, and belongs to `partition` in its current leader epoch.
    pub(crate) fn is_current(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition)
            && self.leader_epoch == partition.leader_epoch()
            && !self.stopped.is_cancelled()
    }

    /// Notes a new session of any member. A queue stays loaded without members, which is when offsets can be reset.
    pub(crate) fn on_new_session(&self) {
        self.may_be_reset.store(true, Ordering::Release);
    }

    /// Stops the queue if the group's offsets were reset before the newest session began.
    pub(crate) async fn check_for_reset(&self) {
        if self.may_be_reset.load(Ordering::Acquire) {
            // After any other error, the queue delivers nothing until a write succeeds.
            let _ = self.flush().await;
            self.may_be_reset.store(false, Ordering::Release);
        }
    }

    /// Makes the next fetch of a worker that has opened a session return the records that it holds.
    pub fn return_held(&self, holder: Holder) {
        self.scheduler.lock().on_new_session(holder);
    }

    /// Counts a fetch among those that share the ready records, until the result is dropped.
    pub fn wait(self: &Arc<Self>) -> Idle {
        self.idle.fetch_add(1, Ordering::Relaxed);
        Idle(self.clone())
    }

    /// Returns the priority of the record that would be delivered next.
    pub fn next_priority(&self) -> Option<u8> {
        self.scheduler.lock().next_priority()
    }

    /// Returns the size of the record that would be delivered next, or 0 if there is none.
    pub fn next_size(&self) -> usize {
        self.scheduler.lock().next_size()
    }

    pub fn availability(&self) -> &Arc<OffsetGate> {
        &self.availability
    }

    /// Returns whether the scan has still to reach `offset`, and could find records that go before those it has.
    pub fn is_looking_ahead(&self, offset: i64) -> bool {
        let scheduler = self.scheduler.lock();
        let rules = scheduler.rules();
        let reorders = rules.topic.is_some() || rules.group.fairness_header.is_some();
        reorders && scheduler.next_scan_in_order().is_some_and(|next| next < offset)
    }

    /// Locks the next records for a member.
    pub fn acquire(&self, holder: Holder, allowance: &mut Allowance) -> Option<Acquisition<'_>> {
        if self.is_failing.load(Ordering::Acquire) || self.stopped.is_cancelled() || self.awaits_clock_comparison() {
            return None;
        }
        let grants = self.call(|scheduler, now| {
            if self.withholds_locks() {
                return Vec::new();
            }
            self.follow_pause(scheduler, now);
            scheduler.acquire(holder, self.idle.load(Ordering::Relaxed), allowance, now)
        });
        (!grants.is_empty()).then(|| Acquisition { queue: self, holder, grants })
    }

    /// Returns whether the metadata that this node has applied pauses the queue.
    pub fn is_paused(&self) -> bool {
        self.shares.is_paused(&self.key.group)
    }

    /// Call it before each grant and each response. The intake may learn of a pause much later than the node, and
    /// `goatq queue pause` returns as soon as the node has.
    fn follow_pause(&self, scheduler: &mut Scheduler, now: Now) {
        scheduler.set_paused(self.is_paused(), now);
    }

    /// The first comparison of clocks is close, and decides whether overdue records are delivered or expire.
    fn awaits_clock_comparison(&self) -> bool {
        !self.shares.clock.is_compared() && self.call(Scheduler::has_doubtful_expiry)
    }

    /// Applies a member's acknowledgements and waits until they are persisted. They may take effect despite an error.
    pub(crate) async fn acknowledge(
        &self,
        holder: Holder,
        acks: &[Run<AcknowledgeType>],
    ) -> Result<(), AcknowledgeError> {
        let log_start = self.partition.log_start_offset();
        let applied = self.call(|scheduler, now| scheduler.acknowledge(holder, acks, log_start, now));
        self.flush().await.map_err(AcknowledgeError::NotPersisted)?;
        applied.map_err(AcknowledgeError::Refused)
    }

    pub fn stats(&self) -> QueueStats {
        let log_end = self.partition.high_watermark();
        let lost = self.recent_loss();
        QueueStats { lost, ..self.scheduler.lock().stats(log_end, self.shares.now()) }
    }

    fn recent_loss(&self) -> u64 {
        let (records, at) = *self.loss.lock();
        if self.shares.clock.monotonic() < at + LOSS_SHOWN { records } else { 0 }
    }

    /// Calls the scheduler from outside the intake loop, which may have new work afterwards.
    pub(crate) fn call<T>(&self, event: impl FnOnce(&mut Scheduler, Now) -> T) -> T {
        let result = self.update(event);
        self.wake_intake.notify_one();
        result
    }

    /// Calls the scheduler and acts on its events.
    fn update<T>(&self, event: impl FnOnce(&mut Scheduler, Now) -> T) -> T {
        let (result, events) = {
            let mut scheduler = self.scheduler.lock();
            let result = event(&mut scheduler, self.shares.now());
            self.memory.lock().set(scheduler.bytes());
            (result, std::mem::take(&mut scheduler.events))
        };
        if events.available {
            self.wake_fetches();
        }
        if events.must_write {
            self.wake_ledger.notify_one();
        }
        if events.archiving {
            self.wake_dead_letters.notify_one();
        }
        if events.lost > 0 {
            *self.loss.lock() = (self.recent_loss() + events.lost, self.shares.clock.monotonic());
            tracing::warn!(group = ?self.key.group, partition = ?self.partition, offsets = events.lost, "retention or DeleteRecords removed records that a queue had not finished");
        }
        if events.discarded > 0 {
            log_limited!(self.partition.log_limiter, warn, group = ?self.key.group, partition = ?self.partition, records = events.discarded, "a queue without a dead-letter topic discarded failed records");
        }
        let counts = [
            (Outcome::Discarded, events.discarded),
            (Outcome::Expired, events.expired),
            (Outcome::Filtered, events.filtered),
            (Outcome::Lost, events.lost),
            (Outcome::Purged, events.purged),
        ];
        for (outcome, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            self.shares.outcomes.count(&self.key.group, self.partition.topic(), outcome, count);
        }
        result
    }

    fn wake_fetches(&self) {
        self.availability.advance(self.availability.reached() + 1);
    }
}

/// A fetch that waits for a queue's records.
pub struct Idle(Arc<Queue>);

impl Drop for Idle {
    fn drop(&mut self) {
        self.0.idle.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A queue's task. Dropping it unloads the queue, also when the task's runtime ends.
struct Running(Arc<Queue>);

impl Running {
    async fn run(self) {
        tokio::select! {
            biased;
            () = self.0.stopped.cancelled() => {}
            () = self.0.write_ledger() => {}
            () = self.0.write_dead_letters() => {}
            () = self.0.probe_unreadable() => {}
            () = self.0.take_in() => {}
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.stopped.cancel();
        self.0.partition.set_queue_limit(&self.0.key.group, None);
        self.0.shares.evict_queue(&self.0.key, &self.0);
        self.0.wake_fetches();
    }
}

/// Records that are locked for a member but not yet sent. Dropping it takes them back.
pub struct Acquisition<'a> {
    queue: &'a Queue,
    holder: Holder,
    grants: Vec<Grant>,
}

impl Acquisition<'_> {
    /// Reads the records and persists their locks. Returns the batches.
    ///
    /// It takes back a record that cannot be read, and those after it, which may have to follow it. It fails only if
    /// the records or the leadership are gone.
    pub async fn load(&mut self) -> Result<Vec<Bytes>, PartitionReadError> {
        let queue = self.queue;
        let persisting = async { queue.flush().await.is_ok() };
        let mut records = GrantedRecords::default();
        let reading = async {
            let _permit = queue.reads.acquire().await;
            match queue.read_granted(&self.grants, &mut records).await {
                Err(error) if is_unreadable(&error) => {
                    queue.on_read_failed(self.grants[records.covered].offset, &error).await;
                    Ok(())
                }
                read => read,
            }
        };
        let (is_persisted, read) = futures_util::future::join(persisting, reading).await;
        read?;
        let GrantedRecords { batches, found, covered } = records;
        queue.call(|scheduler, now| {
            scheduler.revoke(self.holder, &self.grants.split_off(covered), now);
            // Compaction has removed the records that were not found.
            let missing = self.grants.iter().filter(|grant| found.binary_search(&grant.offset).is_err());
            missing.for_each(|grant| scheduler.finish(grant.offset, now));
            if !is_persisted {
                scheduler.revoke(self.holder, &std::mem::take(&mut self.grants), now);
            }
        });
        Ok(batches)
    }

    /// Returns the records to send: those whose locks have not ended in the meantime.
    pub fn confirm(mut self) -> Vec<Grant> {
        let mut grants = std::mem::take(&mut self.grants);
        self.queue.update(|scheduler, now| {
            self.queue.follow_pause(scheduler, now);
            scheduler.confirm(self.holder, &mut grants);
        });
        grants
    }
}

impl Drop for Acquisition<'_> {
    fn drop(&mut self) {
        if !self.grants.is_empty() {
            self.queue.call(|scheduler, now| scheduler.revoke(self.holder, &self.grants, now));
        }
    }
}
