//! Divides the pool for queues.
//!
//! A share partition belongs to its group, and a session to its client. Queues read ahead only into the first three
//! quarters of the pool. The rest stays free for the sessions and long polls that drain them.

use goatq_coordinator::share::state::ShareKey;
use goatq_runtime::resources::{Exhausted, Holder, Lease, Pool};

/// Stands for the principal in the holder of a share partition, whose client id is the group.
const PRINCIPAL: &str = "(share-groups)";
/// Leases change in steps of this size, so that few events take the pool's lock.
const STEP_BYTES: usize = 2 << 10;
/// An empty share partition, and an empty queue with its task.
pub(crate) const PLAIN_BYTES: usize = 1536;
pub(crate) const QUEUE_BYTES: usize = 10 << 10;
/// A queue of this size is never paused.
const SMALL_QUEUE_BYTES: usize = 32 << 10;
/// A pool of any size admits share partitions until it holds this much.
const MIN_LIMIT: usize = 1 << 20;

/// The memory of one share partition.
pub(crate) struct PartitionMemory {
    lease: Lease,
    base: usize,
}

/// Checks that there is room for a share partition that has never been read.
pub(crate) fn admit(pool: &Pool, key: &ShareKey) -> Result<(), Exhausted> {
    if pool.used() < MIN_LIMIT { Ok(()) } else { pool.admit(&holder(key), QUEUE_BYTES) }
}

pub(crate) fn holder(key: &ShareKey) -> Holder {
    Holder::new(PRINCIPAL, &key.group)
}

impl PartitionMemory {
    pub(crate) fn new(pool: &Pool, key: &ShareKey, base: usize) -> Self {
        let base = base + 2 * key.group.len();
        Self { lease: pool.force(&holder(key), base), base }
    }

    /// Sets the size of what the share partition knows about its records.
    pub(crate) fn set(&mut self, bytes: usize) {
        self.lease.resize((self.base + bytes).next_multiple_of(STEP_BYTES));
    }

    /// Returns whether a queue may grow by `bytes`. The group that holds the most is stopped first.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let pool = self.lease.pool();
        self.lease.bytes() + bytes <= SMALL_QUEUE_BYTES
            || pool.used() + bytes + pool.held_by(self.lease.holder()) / 4 <= pool.limit() / 4 * 3
    }

    /// Covers a scan until its records are in the window.
    pub(crate) fn reserve(&self, bytes: usize) -> Option<Lease> {
        (bytes > STEP_BYTES).then(|| self.lease.pool().force(self.lease.holder(), bytes))
    }
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;
    use goatq_runtime::resources::Resource;

    use super::*;

    #[test]
    fn the_largest_group_pauses_first_and_only_a_full_pool_refuses() {
        let pool = Pool::new(Resource::Queues, 10 << 20);
        let key = |group: &str| ShareKey { group: group.into(), topic: Uuid::ZERO, partition: 0 };
        let [mut large, small] = ["large", "small"].map(|group| PartitionMemory::new(&pool, &key(group), QUEUE_BYTES));
        large.set(6 << 20);
        assert!(!large.has_room(1) && small.has_room(1 << 20) && admit(&pool, &key("large")).is_ok());
        large.set(10 << 20);
        assert!(small.has_room(1) && admit(&pool, &key("new")).is_err());
    }
}
