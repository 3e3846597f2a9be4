//! Shares the memory of `--parallel` large partitions among more small ones, whose reading is mostly round trips.

use goatq_admin::offsets::Offsets;
use goatq_admin::{Admin, Result};
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::calls::Leaders;
use crate::copy::FETCH_BYTES;
use crate::failed;

/// The slots of a large partition.
const LARGE: u32 = 16;
/// A partition takes a slot for this many offsets. That also bounds the keys that its comparison holds.
const OFFSETS_PER_SLOT: u64 = 4_096;

pub(super) struct Slots {
    free: Semaphore,
    pub(super) count: usize,
    /// The start and end offsets. A partition without them counts as large.
    bounds: (Offsets, Offsets),
}

/// The slots of a partition that is being read.
pub(super) struct Taken<'a> {
    pub(super) fetch_bytes: i32,
    _slots: SemaphorePermit<'a>,
}

impl Slots {
    /// Takes every partition for a large one.
    pub(super) fn new(parallel: usize) -> Self {
        let count = parallel * LARGE as usize;
        Self { free: Semaphore::new(count), count, bounds: Default::default() }
    }

    /// Sizes the partitions by their logs in a cluster, and preloads their leaders.
    pub(super) async fn of_cluster(parallel: usize, admin: &Admin, leaders: &Leaders<'_>) -> Result<Self> {
        Ok(Self { bounds: admin.log_bounds(&leaders.preload().await?, false).await, ..Self::new(parallel) })
    }

    pub(super) async fn take(&self, topic: &str, partition: i32) -> Result<Taken<'_>> {
        let bounds = self.bounds.0.get(topic, partition).zip(self.bounds.1.get(topic, partition));
        let wanted = bounds.map_or(u64::MAX, |(start, end)| end.abs_diff(start).div_ceil(OFFSETS_PER_SLOT));
        let slots = wanted.clamp(1, LARGE.into()) as u32;
        let fetch_bytes = FETCH_BYTES / LARGE as i32 * slots as i32;
        Ok(Taken { fetch_bytes, _slots: self.free.acquire_many(slots).await.map_err(failed)? })
    }
}
