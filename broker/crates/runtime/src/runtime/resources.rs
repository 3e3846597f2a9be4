//! The memory that a node's clients share (invariant 7).
//!
//! Each [`Resource`] has a [`Pool`], whose limit is a share of the machine's memory. Code that keeps something for a
//! client takes a [`Lease`] in that client's name, and stores it beside what it keeps. Metrics and `cluster doctor`
//! read the pools, so a new resource needs no reporting of its own.

mod buffers;
mod holder;
mod ledger;
mod pool;
mod report;
#[cfg(test)]
mod tests;

pub use buffers::{SharedBuffer, SharedBuffers};
pub use holder::Holder;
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

    /// Returns the default limit on a machine with `memory` bytes. The shares add up to 70 %. The tail cache takes an
    /// eighth, and the rest is for the metadata, the partitions and the program.
    pub fn default_limit(self, memory: u64) -> usize {
        let percent = match self {
            Self::Requests | Self::Connections => 10,
            Self::Responses | Self::Producers | Self::Groups | Self::Validation => 8,
            Self::Queues => 5,
            Self::Replication | Self::Schemas => 4,
            Self::FetchSessions => 3,
            Self::Transactions => 2,
        };
        usize::try_from(memory / 100 * percent).unwrap_or(usize::MAX)
    }
}

/// The pools of one node. They have no limits until the node applies its configuration.
#[derive(Debug)]
pub struct Resources([Pool; Resource::ALL.len()]);

impl Default for Resources {
    fn default() -> Self {
        Self(Resource::ALL.map(Pool::unlimited))
    }
}

impl Resources {
    pub fn pool(&self, resource: Resource) -> &Pool {
        &self.0[resource as usize]
    }

    pub fn pools(&self) -> &[Pool] {
        &self.0
    }
}
