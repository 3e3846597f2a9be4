//! Shares the connections to one broker among its partitions.
//!
//! A write holds its connection until it commits, so the writes of a stuck partition pile up. Each partition therefore
//! has a few connections of its own beside the shared ones, and one that cannot take writes gets only those.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};

use super::PartitionId;

/// The connections that a partition may have beside the shared ones.
const OWN_CONNECTIONS: usize = 8;

pub(super) struct Permits {
    shared: Semaphore,
    /// Bounds the partitions' own connections together.
    reserve: Semaphore,
    /// Holds the partitions that were using their own connections at the last insertion.
    own: Mutex<BTreeMap<PartitionId, Arc<Semaphore>>>,
}

/// The right to use one connection.
pub(super) struct Permit<'a> {
    _of_broker: Option<SemaphorePermit<'a>>,
    _of_partition: Option<OwnedSemaphorePermit>,
}

impl Permits {
    pub(super) fn new(connections: usize) -> Self {
        Self { shared: Semaphore::new(connections), reserve: Semaphore::new(connections), own: Mutex::default() }
    }

    pub(super) async fn shared(&self) -> Permit<'_> {
        Permit { _of_broker: self.shared.acquire().await.ok(), _of_partition: None }
    }

    pub(super) async fn own(&self, partition: PartitionId) -> Permit<'_> {
        let of_partition = self.semaphore_of(partition).acquire_owned().await.ok();
        Permit { _of_broker: self.reserve.acquire().await.ok(), _of_partition: of_partition }
    }

    pub(super) async fn shared_or_own(&self, partition: PartitionId) -> Permit<'_> {
        tokio::select! {
            biased;
            permit = self.shared() => permit,
            permit = self.own(partition) => permit,
        }
    }

    fn semaphore_of(&self, partition: PartitionId) -> Arc<Semaphore> {
        let mut own = self.own.lock();
        if !own.contains_key(&partition) {
            own.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        }
        own.entry(partition).or_insert_with(|| Arc::new(Semaphore::new(OWN_CONNECTIONS))).clone()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use goatq_protocol::Uuid;

    use super::*;

    const SHARED: usize = 20;

    fn take_all<T, F: Future<Output = T>>(take: impl Fn() -> F) -> Vec<T> {
        std::iter::from_fn(|| take().now_or_never()).collect()
    }

    #[test]
    fn a_stuck_partition_leaves_connections_for_the_others() {
        let permits = Permits::new(SHARED);
        let stuck = take_all(|| permits.shared_or_own((Uuid::ZERO, 0)));
        assert_eq!(stuck.len(), SHARED + OWN_CONNECTIONS);
        assert_eq!(take_all(|| permits.shared_or_own((Uuid::ZERO, 1))).len(), OWN_CONNECTIONS);
    }

    #[test]
    fn own_connections_are_bounded_and_take_no_shared_one() {
        let permits = Permits::new(SHARED);
        let own: Vec<_> = (0..50).flat_map(|index| take_all(|| permits.own((Uuid::ZERO, index)))).collect();
        assert_eq!(own.len(), SHARED);
        assert_eq!(take_all(|| permits.shared()).len(), SHARED);
        assert!(permits.own.lock().len() <= 4);
    }
}
