//! The memory of transactional ids.
//!
//! No id is evicted before it expires, because its producer would fail. A new id needs room in the pool. Known ids can
//! run transactions even if ids fill the pool: open transactions may always hold half of its limit.

use bytestring::ByteString;
use goatq_runtime::resources::{Exhausted, Holder, Lease, Pool, Resource};

use super::state::{TopicPartition, Txn};
use crate::footprint::{Footprint, HOLDER, tree_entry};

/// Shared by the shards of a node.
#[derive(Debug, Clone)]
pub struct TxnMemory {
    pool: Pool,
    /// Counts the part of `pool` that open transactions hold, by transactional id.
    open: Pool,
}

/// What one transactional id holds.
#[derive(Debug)]
pub(super) struct TxnLease {
    all: Lease,
    open: Lease,
}

fn id_bytes(id: &ByteString) -> usize {
    // The timer has a copy of the id.
    tree_entry::<(ByteString, Txn, TxnLease)>() + 2 * id.footprint() + HOLDER
}

/// Includes the marker sender's copy.
fn partition_bytes(partition: &TopicPartition) -> usize {
    2 * tree_entry::<TopicPartition>() + partition.footprint()
}

impl TxnMemory {
    pub fn new(pool: Pool) -> Self {
        Self { pool, open: Pool::unlimited(Resource::Transactions) }
    }

    pub(super) fn lease(&self) -> TxnLease {
        TxnLease { all: self.pool.force(&Holder::default(), 0), open: self.open.force(&Holder::default(), 0) }
    }

    pub(super) fn admit_id(&self, holder: &Holder, id: &ByteString) -> Result<(), Exhausted> {
        self.pool.admit(holder, id_bytes(id))
    }

    /// Checks that a transaction may grow to `next`. Large ones wait first, unless no other is open.
    pub(super) fn admit_partitions(&self, lease: &TxnLease, next: &Txn) -> Result<(), Exhausted> {
        let wanted: usize = next.partitions.iter().map(partition_bytes).sum();
        let others = self.open.used() - lease.open.bytes();
        // A transaction leaves as much of the guaranteed half as it takes.
        let may_start = others == 0 || others + 2 * wanted <= self.pool.limit() / 2;
        // Open transactions get more, and the largest always grows. Otherwise they would wait for each other.
        let is_largest = || self.open.largest().as_ref() == Some(lease.open.holder());
        if may_start || (lease.open.bytes() > 0 && (others + wanted <= self.pool.limit() || is_largest())) {
            return Ok(());
        }
        self.pool.admit(lease.all.holder(), wanted.saturating_sub(lease.open.bytes()))
    }
}

impl TxnLease {
    /// Charges the id's state to `holder`, or else to the client that held it before.
    pub(super) fn update(&mut self, id: &ByteString, txn: &Txn, holder: Option<&Holder>) {
        if let Some(holder) = holder {
            self.all.transfer(holder);
        }
        if txn.partitions.is_empty() {
            self.open.transfer(&Holder::default());
        } else if !self.open.holder().is_client() {
            self.open.transfer(&Holder::new("", id));
        }
        self.open.resize(txn.partitions.iter().map(partition_bytes).sum());
        self.all.resize(id_bytes(id) + self.open.bytes());
    }
}
