//! One resource's part of the node's budget, leased to clients by the rule in `ledger`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::ledger::Ledger;
use super::node_budget::{Limits, NO_CAP, NodeBudget};
use super::{Holder, Resource};

/// What a node did because a pool had no room.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shortage {
    Delayed,
    Evicted,
    Refused,
}

impl Shortage {
    /// In the order of their declaration.
    pub const ALL: [Self; 3] = [Self::Delayed, Self::Evicted, Self::Refused];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Delayed => "delayed",
            Self::Evicted => "evicted",
            Self::Refused => "refused",
        }
    }
}

/// A refusal. Its text names no other client, so it can go into a response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the broker's memory for {name} ({limit} bytes) has no room for {wanted} more bytes of this client; retry later, \
     add memory, or raise {name} in memory.limits if it has a cap",
    name = resource.name()
)]
pub struct Exhausted {
    pub(crate) resource: Resource,
    pub(crate) limit: usize,
    pub(crate) wanted: usize,
}

/// The memory of one resource. Clones share it. It reads no clock, so state machines may use it.
#[derive(Clone)]
pub struct Pool(Arc<Shared>);

struct Shared {
    resource: Resource,
    budget: Arc<NodeBudget>,
    state: Mutex<State>,
    shortages: [AtomicU64; Shortage::ALL.len()],
}

#[derive(Default)]
struct State {
    ledger: Ledger,
    /// From `memory.limits`.
    cap: usize,
    /// In the order of their arrival.
    waiters: BTreeMap<u64, Waiter>,
    next_ticket: u64,
    /// Whether callers are served in order and up to the limit, whatever they hold.
    is_fifo: bool,
}

struct Waiter {
    holder: Holder,
    bytes: usize,
    grant: oneshot::Sender<Lease>,
}

impl State {
    fn room(&self, holder: &Holder) -> usize {
        match self.is_fifo {
            false => self.ledger.room(holder),
            true if self.waiters.is_empty() => self.ledger.free(),
            true => 0,
        }
    }

    /// A waiter needs room for at most half of the pool, so that one of any size gets its turn.
    fn admits_waiter(&self, holder: &Holder, bytes: usize) -> bool {
        if self.is_fifo {
            return bytes <= self.room(holder);
        }
        let needed = bytes.min(self.ledger.limit.div_ceil(2));
        self.ledger.used() == 0 || (needed <= self.ledger.free() && needed <= self.ledger.room(holder))
    }

    /// Of the waiters that fit, removes the first one whose client holds the least. If their sizes counted, a large
    /// one would starve while smaller ones keep coming.
    fn next_waiter(&mut self) -> Option<Waiter> {
        if self.is_fifo {
            let first = self.waiters.first_entry()?;
            return (first.get().bytes <= self.ledger.free()).then(|| first.remove());
        }
        let fitting = self.waiters.iter().filter(|(_, waiter)| self.admits_waiter(&waiter.holder, waiter.bytes));
        let (&ticket, _) = fitting.min_by_key(|(_, waiter)| {
            let holding = self.ledger.holding(&waiter.holder);
            (holding.principal, holding.client)
        })?;
        self.waiters.remove(&ticket)
    }
}

impl Pool {
    /// Creates a pool that belongs to no node.
    pub fn new(resource: Resource, limit: usize) -> Self {
        let pool = Self::unlimited(resource);
        pool.set_limit(limit);
        pool
    }

    pub(super) fn within(budget: Arc<NodeBudget>, resource: Resource) -> Self {
        let state = Mutex::new(State { cap: NO_CAP, ..State::default() });
        Self(Arc::new(Shared { resource, budget, state, shortages: Default::default() }))
    }

    /// Creates a pool that ignores who holds what.
    pub(crate) fn fifo(resource: Resource, limit: usize) -> Self {
        let pool = Self::new(resource, limit);
        pool.0.state.lock().is_fifo = true;
        pool
    }

    pub(crate) fn is_fifo(&self) -> bool {
        self.0.state.lock().is_fifo
    }

    pub fn unlimited(resource: Resource) -> Self {
        Self::within(Arc::default(), resource)
    }

    pub fn resource(&self) -> Resource {
        self.0.resource
    }

    /// Returns the limit for new work. It follows what the other pools hold.
    pub fn limit(&self) -> usize {
        self.limits().admission
    }

    pub fn limits(&self) -> Limits {
        self.limits_of(&self.0.state.lock())
    }

    /// Caps the pool. `usize::MAX` removes the cap. Existing leases stay.
    pub fn set_limit(&self, limit: usize) {
        self.0.state.lock().cap = limit;
        self.wake_waiters();
    }

    /// Returns whether the node survives `bytes` more of state, for work that it has admitted before.
    pub fn can_overdraw(&self, bytes: usize) -> bool {
        self.0.budget.can_overdraw(bytes)
    }

    /// Returns whether the pool would be at most half full with `bytes` more.
    pub fn has_plenty(&self, bytes: usize) -> bool {
        let state = self.lock();
        state.ledger.used().saturating_add(bytes) <= state.ledger.limit / 2
    }

    pub fn used(&self) -> usize {
        self.0.state.lock().ledger.used()
    }

    pub fn held_by(&self, holder: &Holder) -> usize {
        self.0.state.lock().ledger.holding(holder).client
    }

    /// Returns the most that `holder` may add now.
    pub fn room(&self, holder: &Holder) -> usize {
        self.lock().room(holder)
    }

    /// Checks that `holder` may add `bytes`, without taking them.
    ///
    /// # Errors
    /// There is no room. The pool counts the refusal.
    pub fn admit(&self, holder: &Holder, bytes: usize) -> Result<(), Exhausted> {
        let has_room = bytes <= self.room(holder)
            || (self.can_overdraw(bytes) && self.lock().ledger.admits_beside_loaded(holder, bytes));
        if has_room { Ok(()) } else { Err(self.refuse(bytes)) }
    }

    /// Counts a refusal of `wanted` bytes, and returns its error.
    pub fn refuse(&self, wanted: usize) -> Exhausted {
        self.record(Shortage::Refused, 1);
        Exhausted { resource: self.resource(), limit: self.limit(), wanted }
    }

    /// Takes `bytes` if `holder` has room for them. Otherwise the caller evicts, waits or refuses.
    pub fn try_lease(&self, holder: &Holder, bytes: usize) -> Option<Lease> {
        let mut lease = self.lease_of(holder.clone(), 0);
        lease.try_resize(bytes).then_some(lease)
    }

    /// Takes `bytes` even beyond the limit, for what the node must hold anyway.
    pub fn force(&self, holder: &Holder, bytes: usize) -> Lease {
        if bytes == 0 {
            return self.lease_of(holder.clone(), 0);
        }
        let mut state = self.0.state.lock();
        let holder = state.ledger.shared(holder);
        self.record_resize(&mut state, &holder, 0, bytes);
        self.lease_of(holder, bytes)
    }

    /// Waits until `holder` has room. A lease of more than half of the pool can exceed the limit, one at a time.
    /// Cancel-safe.
    pub async fn lease(&self, holder: &Holder, bytes: usize) -> Lease {
        let (_ticket, granted) = {
            let mut state = self.lock();
            if state.admits_waiter(holder, bytes) {
                self.record_resize(&mut state, holder, 0, bytes);
                return self.lease_of(holder.clone(), bytes);
            }
            let (grant, granted) = oneshot::channel();
            let number = state.next_ticket;
            state.next_ticket += 1;
            state.waiters.insert(number, Waiter { holder: holder.clone(), bytes, grant });
            (Ticket { pool: self, number }, granted)
        };
        self.record(Shortage::Delayed, 1);
        granted.await.expect("only a grant or its own ticket removes a waiter")
    }

    /// Returns how many callers of [`Pool::lease`] wait.
    pub fn waiting(&self) -> usize {
        self.0.state.lock().waiters.len()
    }

    /// Returns the client to evict from: the largest one of the largest principal.
    pub fn largest(&self) -> Option<Holder> {
        self.0.state.lock().ledger.largest()
    }

    /// Returns the `count` clients that hold the most, largest first.
    pub fn top_clients(&self, count: usize) -> Vec<(Holder, usize)> {
        self.0.state.lock().ledger.top_clients(count)
    }

    /// Returns the `count` principals that hold the most, largest first.
    pub(crate) fn top_principals(&self, count: usize) -> Vec<(String, usize)> {
        self.0.state.lock().ledger.top_principals(count)
    }

    /// Counts shortages for the metrics, the log and `cluster doctor`.
    pub fn record(&self, shortage: Shortage, count: u64) {
        self.0.shortages[shortage as usize].fetch_add(count, Ordering::Relaxed);
    }

    pub fn shortages(&self, shortage: Shortage) -> u64 {
        self.0.shortages[shortage as usize].load(Ordering::Relaxed)
    }

    fn lease_of(&self, holder: Holder, bytes: usize) -> Lease {
        Lease { pool: self.clone(), holder, bytes }
    }

    fn limits_of(&self, state: &State) -> Limits {
        self.0.budget.limits(self.resource(), state.ledger.used(), state.cap)
    }

    /// Locks the state, and brings its limit up to date.
    fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.state.lock();
        state.ledger.limit = self.limits_of(&state).admission;
        state
    }

    fn record_resize(&self, state: &mut State, holder: &Holder, from: usize, to: usize) {
        state.ledger.resize(holder, from, to);
        self.0.budget.publish(self.resource(), state.ledger.used() + state.ledger.own_bytes);
    }

    pub(super) fn wake_waiters(&self) {
        self.grant(self.0.state.lock());
    }

    fn grant(&self, mut state: MutexGuard<'_, State>) {
        if state.waiters.is_empty() {
            return;
        }
        state.ledger.limit = self.limits_of(&state).admission;
        let mut granted = Vec::new();
        while let Some(waiter) = state.next_waiter() {
            self.record_resize(&mut state, &waiter.holder, 0, waiter.bytes);
            granted.push(waiter);
        }
        // The lease of a waiter that has just gone is dropped here, which takes the lock.
        drop(state);
        for Waiter { holder, bytes, grant } in granted {
            let _ = grant.send(self.lease_of(holder, bytes));
        }
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pool").field(&self.resource()).finish()
    }
}

/// Removes a waiter that is cancelled.
struct Ticket<'a> {
    pool: &'a Pool,
    number: u64,
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut state = self.pool.0.state.lock();
        if state.waiters.remove(&self.number).is_some() && state.is_fifo {
            self.pool.grant(state);
        }
    }
}

/// Bytes of a pool that one client holds, until this is dropped.
#[derive(Debug)]
pub struct Lease {
    pool: Pool,
    holder: Holder,
    bytes: usize,
}

impl Lease {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn holder(&self) -> &Holder {
        &self.holder
    }

    pub fn pool(&self) -> &Pool {
        &self.pool
    }

    /// Changes the size, even beyond the limit.
    pub fn resize(&mut self, bytes: usize) {
        if bytes == self.bytes {
            return;
        }
        let before = std::mem::replace(&mut self.bytes, bytes);
        let mut state = self.pool.0.state.lock();
        self.pool.record_resize(&mut state, &self.holder, before, bytes);
        if bytes < before {
            self.pool.grant(state);
        }
    }

    /// Changes the size if the holder has room for the growth. Returns whether it has.
    #[must_use]
    pub fn try_resize(&mut self, bytes: usize) -> bool {
        if bytes <= self.bytes {
            self.resize(bytes);
            return true;
        }
        let mut state = self.pool.lock();
        let has_room = bytes - self.bytes <= state.room(&self.holder);
        if has_room {
            self.pool.record_resize(&mut state, &self.holder, std::mem::replace(&mut self.bytes, bytes), bytes);
        }
        has_room
    }

    /// Adds the bytes of another lease to this one.
    pub(crate) fn merge(&mut self, mut other: Self) {
        if Arc::ptr_eq(&self.pool.0, &other.pool.0) && self.holder == other.holder {
            self.bytes += std::mem::take(&mut other.bytes);
        } else {
            self.resize(self.bytes + other.bytes);
        }
    }

    /// Passes the bytes to another client.
    pub fn transfer(&mut self, holder: &Holder) {
        if *holder != self.holder {
            *self = self.pool.force(holder, self.bytes);
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.resize(0);
    }
}
