//! A share partition loaded on its leader: connects the `partition` state machine to the share coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::group::{ShareRules, ShareStart};
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::runs::Run;
use goatq_coordinator::share::state::{ShareKey, ShareProgress};
use goatq_partition::Partition;
use goatq_runtime::purgatory::OffsetGate;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, oneshot};

use super::memory::{PLAIN_BYTES, PartitionMemory};
use super::partition::{
    AcknowledgeType, AcquireRequest, AcquiredRange, HeldLock, InvalidAcknowledgement, SharePartition,
};
use super::{Loaded, Shares};

/// The result of persisting share state.
type SaveResult = Result<(), ShareStateError>;

/// One group's state for a partition that this node leads.
pub struct LoadedSharePartition {
    key: ShareKey,
    partition: Arc<Partition>,
    state: Mutex<State>,
    /// Advances whenever records may have become available.
    availability: Arc<OffsetGate>,
    /// Whether a fetch is reading for the group. Concurrent reads would find the same records, which only one could
    /// acquire.
    fetch_locked: AtomicBool,
    /// Whether another fetch tried to read in the meantime.
    contended: AtomicBool,
    /// Set when a newer leader or state epoch has invalidated this state.
    is_fenced: AtomicBool,
    /// What replaces this state once the group has queue settings.
    pub(crate) successor: OnceCell<Loaded>,
}

struct State {
    machine: SharePartition,
    memory: PartitionMemory,
    /// Whether a queue has taken over the locks.
    is_retired: bool,
    /// The group's configuration at the latest request. It applies when a connection closes.
    config: ShareRules,
    /// Acknowledgements waiting for a save, by save number. Bounded by the number of requests in flight.
    waiting: BTreeMap<u64, Vec<oneshot::Sender<SaveResult>>>,
}

impl State {
    fn count_memory(&mut self) {
        self.memory.set(self.machine.bytes());
    }
}

/// Excludes other fetches of the group from reading until dropped.
pub struct FetchGuard<'a>(&'a LoadedSharePartition);

impl Drop for FetchGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_locked.store(false, Ordering::SeqCst);
        if self.0.contended.swap(false, Ordering::SeqCst) {
            self.0.notify();
        }
    }
}

/// Why an acknowledgement failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcknowledgeError {
    /// The acknowledgement is invalid.
    Refused(InvalidAcknowledgement),
    /// The state could not be persisted. Except in a queue, the member still holds the records.
    NotPersisted(ShareStateError),
}

impl LoadedSharePartition {
    /// Restores the stored state of a partition that this node leads. A new group starts at `initial_offset`.
    pub(crate) fn start(
        shares: &Arc<Shares>,
        key: ShareKey,
        (partition, epoch): (&Arc<Partition>, i32),
        (stored, initial_offset): (&ShareProgress, i64),
        rules: &ShareRules,
    ) -> Arc<Self> {
        let state = State {
            machine: SharePartition::new(stored, initial_offset, epoch),
            memory: PartitionMemory::new(shares.pool(), &key, PLAIN_BYTES),
            is_retired: false,
            config: *rules,
            waiting: BTreeMap::new(),
        };
        let loaded = Arc::new(Self {
            key,
            partition: partition.clone(),
            state: Mutex::new(state),
            availability: OffsetGate::new(0),
            fetch_locked: AtomicBool::new(false),
            contended: AtomicBool::new(false),
            is_fenced: AtomicBool::new(false),
            successor: OnceCell::new(),
        });
        loaded.save(shares, *rules);
        loaded
    }

    /// Returns whether this state is unfenced and belongs to `partition` in its current leader epoch.
    pub(crate) fn is_current(&self, partition: &Arc<Partition>) -> bool {
        let same = Arc::ptr_eq(&self.partition, partition);
        same && !self.is_fenced.load(Ordering::Acquire)
            && self.state.lock().machine.leader_epoch() == partition.leader_epoch()
    }

    /// Takes the fetch lock. Returns `None` if another fetch holds it; waiters are then notified on release.
    pub fn try_lock_fetch(&self) -> Option<FetchGuard<'_>> {
        if self.fetch_locked.swap(true, Ordering::SeqCst) {
            self.contended.store(true, Ordering::SeqCst);
            // Try again: the holder may have released the lock before the flag was set.
            if self.fetch_locked.swap(true, Ordering::SeqCst) {
                return None;
            }
        }
        Some(FetchGuard(self))
    }

    /// Returns the gate that advances when more records may be available.
    pub fn availability(&self) -> &Arc<OffsetGate> {
        &self.availability
    }

    /// Returns the next offset to read, if records may be available.
    pub fn next_offset(self: &Arc<Self>, shares: &Arc<Shares>, rules: &ShareRules) -> Option<i64> {
        let now = shares.clock.monotonic();
        let (locks_expired, offset) = {
            let mut state = self.state.lock();
            state.machine.clamp_to_log(self.partition.log_start_offset(), self.partition.log_end_offset());
            (state.machine.next_expiry().is_some_and(|expiry| expiry <= now), state.machine.next_offset(rules, now))
        };
        // Records that reached the delivery limit are archived even if there is nothing else to fetch.
        if locks_expired {
            self.save(shares, *rules);
        }
        offset
    }

    /// Returns when the next acquisition lock expires.
    pub fn next_expiry(&self) -> Option<Duration> {
        self.state.lock().machine.next_expiry()
    }

    /// Acquires records for a member from the batches that were read.
    pub fn acquire(
        self: &Arc<Self>,
        shares: &Arc<Shares>,
        request: &AcquireRequest<'_>,
        rules: &ShareRules,
    ) -> Vec<AcquiredRange> {
        let mut state = self.state.lock();
        // A pause makes a queue of the group, which the fetch loads next.
        if state.is_retired || shares.is_paused(&self.key.group) {
            return Vec::new();
        }
        let acquired = state.machine.acquire(request, rules, shares.clock.monotonic());
        drop(state);
        self.save(shares, *rules);
        acquired
    }

    /// Applies a member's acknowledgements and waits until they are persisted.
    pub(crate) async fn acknowledge(
        self: &Arc<Self>,
        shares: &Arc<Shares>,
        member: &ByteString,
        acks: &[Run<AcknowledgeType>],
        rules: &ShareRules,
    ) -> Result<(), AcknowledgeError> {
        let persisted = {
            let mut state = self.state.lock();
            let acknowledged = state.machine.acknowledge(member, acks, rules, shares.clock.monotonic());
            acknowledged.map_err(AcknowledgeError::Refused)?.map(|save| {
                let (sender, persisted) = oneshot::channel();
                state.waiting.entry(save).or_default().push(sender);
                persisted
            })
        };
        self.save(shares, *rules);
        match persisted {
            Some(persisted) => {
                let outcome = persisted.await.unwrap_or(Err(ShareStateError::NotAvailable));
                outcome.map_err(AcknowledgeError::NotPersisted)
            }
            None => Ok(()),
        }
    }

    /// Releases the records that a member has acquired and persists their delivery counts.
    pub(crate) fn release(self: &Arc<Self>, shares: &Arc<Shares>, member: &ByteString) {
        let config = self.state.lock().config;
        if self.state.lock().machine.release(member, &config) {
            self.notify();
        }
        // A connection that is dropped together with its runtime cannot start a task.
        if tokio::runtime::Handle::try_current().is_ok() {
            self.save(shares, config);
        }
    }

    /// Returns the locks for a queue to continue, and grants no more.
    pub(crate) fn retire(&self) -> Vec<Run<HeldLock>> {
        let mut state = self.state.lock();
        state.is_retired = true;
        state.machine.locks()
    }

    /// Whether a write to the share coordinator is in flight.
    pub(crate) fn is_saving(&self) -> bool {
        self.state.lock().machine.is_saving()
    }

    /// Counts the records that members hold.
    pub(crate) fn in_flight(&self, now: Duration) -> i64 {
        self.state.lock().machine.in_flight(now)
    }

    /// Wakes delayed share fetches.
    pub fn notify(&self) {
        self.availability.advance(self.availability.reached() + 1);
    }

    /// Writes changes to the share coordinator in the background until none are left.
    fn save(self: &Arc<Self>, node: &Arc<Shares>, rules: ShareRules) {
        let next = {
            let mut state = self.state.lock();
            state.config = rules;
            state.count_memory();
            state.machine.next_save()
        };
        let Some(mut next) = next else { return };
        let loaded = self.clone();
        let shares = node.clone();
        let saving = async move {
            loop {
                let (save, change) = next;
                let saved = shares.coordinator.write(loaded.key.clone(), change).await;
                match loaded.on_saved(&shares, (save, saved), &rules) {
                    Some(more) => next = more,
                    None => break,
                }
            }
            shares.evict_if_unused(&loaded.key);
        };
        let cancel = node.cancel.clone();
        node.tasks.spawn(async move { cancel.run_until_cancelled(saving).await });
    }

    /// Handles the result of a save and returns the next save, if any.
    fn on_saved(
        &self,
        shares: &Shares,
        (save, saved): (u64, SaveResult),
        rules: &ShareRules,
    ) -> Option<(u64, goatq_coordinator::share::state::StateChange)> {
        if let Err(error) = saved {
            tracing::debug!(partition = %self.key.text(), %error, "failed to persist share partition state; pending acknowledgements are rolled back");
        }
        let is_fatal = saved.is_err_and(ShareStateError::is_fenced);
        let (waiters, next) = {
            let mut state = self.state.lock();
            state.machine.on_saved(save, saved.is_ok(), rules, shares.clock.monotonic());
            state.count_memory();
            let waiters = state.waiting.remove(&save).unwrap_or_default();
            // After a failure, retry at once only if acknowledgements are waiting; otherwise on the next event.
            let save_again = !is_fatal && (saved.is_ok() || !state.waiting.is_empty());
            (waiters, if save_again { state.machine.next_save() } else { None })
        };
        // The waiter may have been cancelled.
        for waiting in waiters {
            let _ = waiting.send(saved);
        }
        if is_fatal {
            self.is_fenced.store(true, Ordering::Release);
            std::mem::take(&mut self.state.lock().waiting);
        }
        self.notify();
        next
    }
}

/// Returns the initial start offset of a group on a partition.
pub(crate) async fn initial_offset(shares: &Shares, partition: &Partition, rules: &ShareRules) -> i64 {
    let latest = partition.high_watermark();
    match rules.start {
        ShareStart::Latest => latest,
        ShareStart::Earliest => partition.log_start_offset(),
        ShareStart::Since(age) => {
            let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = shares.clock.wall_ms().saturating_sub(age);
            match partition.offset_for_timestamp(since).await {
                Ok(found) => found.map_or(latest, |found| found.offset.min(latest)),
                Err(error) => {
                    tracing::warn!(?partition, %error, "offset lookup by timestamp failed; the share group starts from the earliest offset");
                    partition.log_start_offset()
                }
            }
        }
    }
}
