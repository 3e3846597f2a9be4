//! The one budget from which all pools of a node draw.
//!
//! 1. State, such as groups and producers, may take all that other state leaves. Traffic does not count against it, so
//!    a burst of requests causes no refusal and no eviction.
//! 2. Each kind of traffic may take half of what all else leaves. The other half is for its copies, and for the other
//!    kinds. Traffic without room waits.
//! 3. Caches and idle state stay only while all state fits into half of the budget.
//! 4. State that a node cannot refuse, as after a failover, may overdraw the budget by a quarter.
//! 5. No limit falls below a floor, so a full node still serves its known clients and its operator.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::Resource;

/// The cap of a pool that has none.
pub(super) const NO_CAP: usize = usize::MAX;

/// The program and the buffers that do not shrink with the memory, such as the cleaner's map and the journal's.
const PROGRAM_BYTES: usize = 192 << 20;

/// Returns the budget of a node without replicas. The rest is for the program, its metadata and its caches.
pub fn budget_bytes(memory: usize) -> usize {
    memory.saturating_sub(PROGRAM_BYTES).max(memory / 4).min(memory / 3 * 2)
}

/// What one pool may hold at this moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// For what the node can drop without harm.
    pub cache: usize,
    /// For new work.
    pub admission: usize,
    /// Beyond this, the node also drops state that a client may miss. Traffic can never get more, however long it waits.
    pub hard: usize,
    /// What the pool may hold whatever the others do.
    pub floor: usize,
}

/// Pools publish their sizes here, so that none takes another's lock.
#[derive(Debug)]
pub(super) struct NodeBudget {
    pub(super) memory: AtomicUsize,
    pub(super) replica_bytes: AtomicUsize,
    used: [AtomicUsize; Resource::ALL.len()],
}

impl Default for NodeBudget {
    fn default() -> Self {
        Self { memory: usize::MAX.into(), replica_bytes: 0.into(), used: Default::default() }
    }
}

impl NodeBudget {
    pub(super) fn total(&self) -> usize {
        let whole = budget_bytes(self.memory.load(Ordering::Relaxed));
        whole - self.replica_bytes.load(Ordering::Relaxed).min(whole / 2)
    }

    pub(super) fn publish(&self, resource: Resource, bytes: usize) {
        self.used[resource as usize].store(bytes, Ordering::Relaxed);
    }

    fn sum(&self, selects: impl Fn(Resource) -> bool) -> usize {
        let selected = Resource::ALL.into_iter().filter(|resource| selects(*resource));
        selected.map(|resource| self.used[resource as usize].load(Ordering::Relaxed)).sum()
    }

    fn total_with_overdraft(&self) -> usize {
        self.total() / 4 * 5
    }

    pub(super) fn can_overdraw(&self, bytes: usize) -> bool {
        self.sum(Resource::is_state).saturating_add(bytes) <= self.total_with_overdraft()
    }

    /// Returns the limits of a pool whose leases have `leased` bytes.
    pub(super) fn limits(&self, resource: Resource, leased: usize, cap: usize) -> Limits {
        let total = self.total();
        let most = if resource.is_state() { total } else { total / 2 };
        let floor = self.memory.load(Ordering::Relaxed) / if resource == Resource::Replication { 25 } else { 50 };
        // An operator can give a resource more than the budget ever would.
        let floor = if cap != NO_CAP && cap > most { cap } else { floor.min(cap) };
        let state = self.sum(Resource::is_state);
        let limits = if resource.is_state() {
            let others = state.saturating_sub(leased);
            [total / 2, total, self.total_with_overdraft()].map(|bytes| bytes.saturating_sub(others).min(total))
        } else {
            let others = state + self.sum(|other| !other.is_state()).saturating_sub(leased);
            [others, others, state].map(|bytes| total.saturating_sub(bytes) / 2)
        };
        let [cache, admission, hard] = limits.map(|bytes| bytes.clamp(floor, cap));
        let admission = if resource == Resource::FetchSessions { cache } else { admission };
        Limits { cache, admission, hard, floor }
    }
}
