//! Reads the log for a queue, which must not wait long for the object store.

use std::time::Duration;

use goatq_partition::fetch::planner::Isolation;
use goatq_partition::{Partition, PartitionReadError};
use goatq_storage::log::Batches;
use tokio::time::timeout;

/// How long a worker, the scan or a dead letter waits for the object store before other records go first. The store's
/// request goes on, and the next read finds its result in the cache.
pub(crate) const STORE_WAIT: Duration = Duration::from_secs(1);

/// Reads a partition in one leader epoch.
#[derive(Clone, Copy)]
pub(crate) struct LogReader<'a> {
    pub(crate) partition: &'a Partition,
    pub(crate) leader_epoch: i32,
    pub(crate) isolation: Isolation,
    /// Does not apply to the local disk. A leader whose disk hangs gives up the partition.
    pub(crate) store_wait: Duration,
}

/// Returns whether a read failed because of its records, and not because they or the leadership are gone.
pub(crate) fn is_unreadable(error: &PartitionReadError) -> bool {
    !matches!(error, PartitionReadError::OutOfRange { .. })
}

impl LogReader<'_> {
    /// Like [`Partition::read_batches`]. It fails only if the batch at `offset` cannot be read.
    pub(crate) async fn read(self, offset: i64, max_bytes: usize) -> Result<Batches, PartitionReadError> {
        match self.read_once(offset, max_bytes).await {
            // A later batch may be the damaged one.
            Err(error) if is_unreadable(&error) && !self.is_remote(offset) => self.read_once(offset, 1).await,
            read => read,
        }
    }

    /// Returns the offset up to which the failure of a read at `offset` may reach. That is all of the object store, or
    /// else the next local offset that can be read.
    pub(crate) async fn end_of_failure(self, offset: i64) -> i64 {
        let mut end = self.partition.high_watermark().max(offset + 1);
        if self.is_remote(offset) {
            return self.partition.local_start_offset().min(end);
        }
        // The steps double until a read succeeds, and then halve.
        let mut failed = offset;
        while failed + 1 < end {
            let next = failed + (failed - offset + 1).min((end - failed) / 2);
            match self.read_once(next, 1).await {
                Err(error) if is_unreadable(&error) => failed = next,
                _ => end = next,
            }
        }
        end
    }

    fn is_remote(self, offset: i64) -> bool {
        offset < self.partition.local_start_offset()
    }

    async fn read_once(self, offset: i64, max_bytes: usize) -> Result<Batches, PartitionReadError> {
        let mut reading = self.partition.read_batches(self.leader_epoch, offset, max_bytes, self.isolation);
        loop {
            if let Ok(read) = timeout(self.store_wait, &mut reading).await {
                return read;
            }
            if self.is_remote(offset) {
                let reason = format!("the object store did not supply the records within {:?}", self.store_wait);
                return Err(PartitionReadError::Storage(reason));
            }
        }
    }
}
