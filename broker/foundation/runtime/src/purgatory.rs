//! Delayed requests waiting for offsets: Kafka's purgatory.
//!
//! An [`OffsetGate`] publishes an increasing offset (a high watermark, last stable offset or log end offset) and wakes
//! each waiter once, when the offset reaches its target. A waiter can register watchers at many gates with one
//! [`Signal`], as a multi-partition fetch does. Watchers deregister on drop, so a closed connection leaks nothing.
//! Waiters handle their own deadlines by dropping their watchers. A long-lived waiter tags its watchers to learn which
//! ones fired ([`Watch`]).
//!
//! [`Purgatory`] bounds the number of watchers on a node; a request that would exceed the limit does not wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) mod watch;

pub use watch::{Watch, Watched};

/// Counts and limits watchers.
#[derive(Debug)]
pub struct Purgatory {
    watchers: AtomicUsize,
    limit: usize,
    total_registered: AtomicU64,
    reserve: Option<Arc<Purgatory>>,
}

/// Wakes a waiter. Remembers one wake-up that arrives before the waiter sleeps.
#[derive(Debug, Clone, Default)]
pub struct Signal(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    notify: Notify,
    /// Tags of the watchers that fired since the last call to `take_tags`, at most one per watcher.
    tags: Mutex<Vec<u64>>,
}

/// A waiter registered at a gate.
#[derive(Debug)]
struct Waiter {
    signal: Signal,
    tag: Option<u64>,
}

/// Publishes an increasing offset and wakes its waiters.
#[derive(Debug)]
pub struct OffsetGate {
    reached: AtomicI64,
    /// Set once the offset will never advance again.
    closed: AtomicBool,
    waiters: Mutex<Waiters>,
}

/// All waiters registered at a gate.
#[derive(Debug, Default)]
struct Waiters {
    /// Keyed by target offset, then by sequence number.
    watchers: BTreeMap<(i64, u64), Waiter>,
    /// Assigned per gate, because a gate's waiters can belong to several purgatories.
    next_number: u64,
}

/// A registration at a gate, removed on drop.
#[derive(Debug)]
#[must_use = "dropping the watcher deregisters it"]
pub struct Watcher {
    gate: Arc<OffsetGate>,
    purgatory: Arc<Purgatory>,
    key: (i64, u64),
}

impl Purgatory {
    /// Creates a purgatory for up to `limit` watchers.
    pub fn new(limit: usize) -> Arc<Self> {
        let new = |limit, reserve| {
            Arc::new(Self { watchers: AtomicUsize::new(0), limit, total_registered: AtomicU64::new(0), reserve })
        };
        new(limit, Some(new(usize::MAX, None)))
    }

    /// Returns the purgatory for the node's own tasks, which clients cannot fill. Those tasks bound their number.
    pub fn reserve(self: &Arc<Self>) -> &Arc<Self> {
        self.reserve.as_ref().unwrap_or(self)
    }

    /// Returns the current number of watchers.
    pub fn watchers(&self) -> usize {
        self.watchers.load(Ordering::Relaxed)
    }

    /// Returns the total number of watchers ever registered.
    #[cfg(test)]
    pub(crate) fn total_registered(&self) -> u64 {
        self.total_registered.load(Ordering::Relaxed)
    }
}

impl Signal {
    /// Sleeps until woken. Cancel-safe.
    pub async fn woken(&self) {
        self.0.notify.notified().await;
    }

    /// Takes the tags of the watchers that fired since the last call.
    fn take_tags(&self) -> Vec<u64> {
        std::mem::take(&mut *self.0.tags.lock())
    }
}

impl Waiter {
    fn report(&self) {
        if let Some(tag) = self.tag {
            self.signal.0.tags.lock().push(tag);
        }
    }

    fn wake(&self) {
        self.signal.0.notify.notify_one();
    }
}

impl Waiters {
    fn take_up_to(&mut self, offset: i64) -> Vec<Waiter> {
        let mut reached = Vec::new();
        while let Some(first) = self.watchers.first_entry()
            && first.key().0 <= offset
        {
            reached.push(first.remove());
        }
        reached
    }
}

impl OffsetGate {
    /// Creates a gate at `offset`.
    pub fn new(offset: i64) -> Arc<Self> {
        Arc::new(Self { reached: AtomicI64::new(offset), closed: AtomicBool::new(false), waiters: Mutex::default() })
    }

    /// Returns the highest published offset.
    pub fn reached(&self) -> i64 {
        self.reached.load(Ordering::Acquire)
    }

    /// Returns whether the gate is closed.
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Publishes `offset` if it is higher than the current one, and wakes the waiters whose target it reaches.
    pub fn advance(&self, offset: i64) {
        if self.reached() < offset {
            self.wake_up_to(offset, || _ = self.reached.fetch_max(offset, Ordering::AcqRel));
        }
    }

    /// Resets the gate to `offset`, which may be lower. The caller must prevent a stale offset from being published
    /// concurrently. Wakes all waiters so that they recheck their condition.
    pub fn restart(&self, offset: i64) {
        self.wake_up_to(i64::MAX, || self.reached.store(offset, Ordering::Release));
    }

    /// Closes the gate and wakes all waiters, because the partition was removed or its disk failed.
    pub fn close(&self) {
        self.wake_up_to(i64::MAX, || self.closed.store(true, Ordering::Release));
    }

    /// Wakes and deregisters all waiters without changing the offset, so that they notice some other change to the
    /// partition.
    pub fn nudge(&self) {
        self.wake_up_to(i64::MAX, || {});
    }

    /// Reports the tags before `publish` makes the change visible. Otherwise a producer could be acknowledged while a
    /// fetch session still skips its partition. A waiter that takes its tag early blocks on the lock to watch again.
    fn wake_up_to(&self, offset: i64, publish: impl FnOnce()) {
        let mut waiters = self.waiters.lock();
        let woken = waiters.take_up_to(offset);
        woken.iter().for_each(Waiter::report);
        publish();
        drop(waiters);
        woken.iter().for_each(Waiter::wake);
    }

    /// Registers a watcher that fires when `target` is reached or the gate closes. Returns `None` if that has already
    /// happened, or if the purgatory is full and the caller must proceed without waiting.
    pub fn wait_for(self: &Arc<Self>, target: i64, signal: &Signal, purgatory: &Arc<Purgatory>) -> Option<Watcher> {
        self.register(target, Waiter { signal: signal.clone(), tag: None }, purgatory)
    }

    fn register(self: &Arc<Self>, target: i64, waiter: Waiter, purgatory: &Arc<Purgatory>) -> Option<Watcher> {
        if self.is_done(target) {
            return None;
        }
        if purgatory.watchers.fetch_add(1, Ordering::Relaxed) >= purgatory.limit {
            purgatory.watchers.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        purgatory.total_registered.fetch_add(1, Ordering::Relaxed);
        let watcher = {
            let mut waiters = self.waiters.lock();
            let key = (target, waiters.next_number);
            waiters.next_number += 1;
            waiters.watchers.insert(key, waiter);
            Watcher { gate: Arc::clone(self), purgatory: Arc::clone(purgatory), key }
        };
        // Check again: a concurrent advance may have missed the new entry.
        (!self.is_done(target)).then_some(watcher)
    }

    fn is_done(&self, target: i64) -> bool {
        self.reached() >= target || self.is_closed()
    }

    /// Waits until `target` is reached. Returns false if the gate closes first or the purgatory is full.
    pub async fn pass(self: &Arc<Self>, target: i64, purgatory: &Arc<Purgatory>) -> bool {
        let signal = Signal::default();
        while let Some(_watcher) = self.wait_for(target, &signal, purgatory) {
            signal.woken().await;
        }
        self.reached() >= target
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.gate.waiters.lock().watchers.remove(&self.key);
        self.purgatory.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
