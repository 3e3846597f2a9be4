//! The memory that a node's clients share (invariant 7).
//!
//! Each [`Resource`] has a [`Pool`], and all pools draw from one budget (`node_budget`). Code that keeps something for
//! a client takes a [`Lease`] in that client's name, and stores it beside what it keeps. Metrics and `cluster doctor`
//! read the pools, so a new resource needs no reporting of its own.

mod buffers;
mod holder;
mod ledger;
mod node_budget;
mod pool;
mod report;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering;

pub use buffers::{SharedBuffer, SharedBuffers};
pub use holder::Holder;
use node_budget::NodeBudget;
pub use node_budget::{Limits, budget_bytes};
pub use pool::{Exhausted, Lease, Pool, Shortage};
pub use report::ShortageReport;

/// A kind of memory that peers can make a node hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Buffers and TLS state of client connections.
    Connections,
    /// Requests that are being read or have not completed.
    Requests,
    /// Responses that clients have not read.
    Responses,
    /// The requests and unread responses of other nodes.
    Replication,
    /// The fetch sessions of consumers.
    FetchSessions,
    /// The state of idempotent and transactional producers in partitions.
    Producers,
    /// Groups, their members and their offsets.
    Groups,
    /// Transactional ids and their open transactions.
    Transactions,
    /// Working memory to decompress and validate records, and to parse schemas.
    Validation,
    /// Stored and compiled schemas.
    Schemas,
    /// Share sessions, share partitions and queues.
    Queues,
}

impl Resource {
    /// In the order of their declaration.
    pub const ALL: [Self; 11] = [
        Self::Connections,
        Self::Requests,
        Self::Responses,
        Self::Replication,
        Self::FetchSessions,
        Self::Producers,
        Self::Groups,
        Self::Transactions,
        Self::Validation,
        Self::Schemas,
        Self::Queues,
    ];

    /// Returns the name in `memory.limits` and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Connections => "connections",
            Self::Requests => "requests",
            Self::Responses => "responses",
            Self::Replication => "replication",
            Self::FetchSessions => "fetch-sessions",
            Self::Producers => "producers",
            Self::Groups => "groups",
            Self::Transactions => "transactions",
            Self::Validation => "validation",
            Self::Schemas => "schemas",
            Self::Queues => "queues",
        }
    }

    /// Returns whether its memory outlasts a request. The other resources are traffic.
    pub fn is_state(self) -> bool {
        !matches!(self, Self::Requests | Self::Responses | Self::Replication | Self::Validation)
    }
}

/// The pools of one node. They have no limits until the node applies its configuration.
#[derive(Debug)]
pub struct Resources {
    budget: Arc<NodeBudget>,
    pools: [Pool; Resource::ALL.len()],
}

impl Default for Resources {
    fn default() -> Self {
        let budget = Arc::<NodeBudget>::default();
        Self { pools: Resource::ALL.map(|resource| Pool::within(budget.clone(), resource)), budget }
    }
}

impl Resources {
    pub fn pool(&self, resource: Resource) -> &Pool {
        &self.pools[resource as usize]
    }

    pub fn pools(&self) -> &[Pool] {
        &self.pools
    }

    /// Returns the bytes that all pools share.
    pub fn budget(&self) -> usize {
        self.budget.total()
    }

    /// Sizes the budget from the machine's memory and from what the node's replicas need of it.
    ///
    /// Call this regularly. A release wakes only the waiters of its own pool, and this wakes the others.
    pub fn resize(&self, memory: u64, replica_bytes: usize) {
        self.budget.memory.store(usize::try_from(memory).unwrap_or(usize::MAX), Ordering::Relaxed);
        self.budget.replica_bytes.store(replica_bytes, Ordering::Relaxed);
        self.pools.iter().for_each(Pool::wake_waiters);
    }
}
