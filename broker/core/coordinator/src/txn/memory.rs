//! The memory of transactional ids.
//!
//! No id is evicted before it expires, because its producer would fail. A new id needs room in the pool. Known ids can
//! run transactions even if ids fill the pool: open transactions may always hold as much as its floor.

use bytestring::ByteString;
use goatq_runtime::resources::{Exhausted, Holder, Lease, Pool};

use super::state::{TopicPartition, Txn};
use crate::footprint::{Footprint, tree, tree_entry};

/// Shared by the shards of a node.
#[derive(Debug, Clone)]
pub struct TxnMemory {
    pub(super) pool: Pool,
    /// Holds the partitions of all open transactions.
    open: Holder,
}

/// Returns what a transaction holds while it is open. That includes its timer and the marker sender's copy.
pub(super) fn open_bytes(txn: &Txn) -> usize {
    let count = txn.partitions.len();
    let timer = count.min(1) * 4 * tree_entry::<ByteString>();
    timer + tree::<TopicPartition>(count) + txn.partitions.footprint()
}

impl TxnMemory {
    pub fn new(pool: Pool) -> Self {
        Self { pool, open: Holder::new("(open-transactions)", "") }
    }

    /// Returns an empty lease for the open transactions of a shard.
    pub(super) fn open_lease(&self) -> Lease {
        self.pool.force(&self.open, 0)
    }

    /// Checks that a transaction may grow. One that has started goes on, or they would all wait for each other.
    pub(super) fn admit_partitions(&self, txn: &Txn, next: &Txn) -> Result<(), Exhausted> {
        let growth = open_bytes(next).saturating_sub(open_bytes(txn));
        let open = self.pool.held_by(&self.open);
        let may_go_on = !txn.partitions.is_empty() && self.pool.can_overdraw(growth);
        if may_go_on || open == 0 || open + growth <= self.pool.limits().floor {
            return Ok(());
        }
        self.pool.admit(&self.open, growth)
    }
}
