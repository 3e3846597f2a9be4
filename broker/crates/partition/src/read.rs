//! Reads, bounded by the isolation level.

use std::sync::Arc;

use bytes::Bytes;
use goatq_storage::io::IoClass;
use goatq_storage::log::{AbortedTxn, LogSlice};

use crate::fetch::planner::{Isolation, ReadBounds};
use crate::remote::RemoteRead;
use crate::replica::Replica;
use crate::{Partition, PartitionReadError};

/// The result of a read. Records on disk have not been loaded yet.
#[derive(Debug)]
pub struct PartitionRead {
    /// High watermark at the time of the read.
    pub high_watermark: i64,
    /// Last stable offset at the time of the read.
    pub last_stable_offset: i64,
    /// Log start offset at the time of the read.
    pub log_start_offset: i64,
    /// Log end offset at the time of the read.
    pub log_end_offset: i64,
    /// The records, if any.
    pub slice: Option<LogSlice>,
}

impl PartitionRead {
    /// Returns an upper bound on the size of the loaded records.
    pub fn max_len(&self) -> usize {
        self.slice.as_ref().map_or(0, LogSlice::max_len)
    }
}

impl Partition {
    /// Returns the end offset visible at this isolation level.
    pub fn end_for(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::LogEnd => self.log().log_end_offset(),
            Isolation::HighWatermark => self.high_watermark(),
            Isolation::LastStableOffset => self.last_stable_offset(),
        }
    }

    /// Finds whole batches, starting with the one that contains `offset`, within `isolation` and `bounds`. With no
    /// bounds, only validates the offset. Does not block on disk. Returns no records while they load from the object
    /// store, and nudges the gates afterwards.
    ///
    /// # Errors
    /// See [`PartitionReadError`]. An offset between the visible end and the log end is valid and returns no records.
    pub fn read(
        &self,
        offset: i64,
        bounds: Option<ReadBounds>,
        isolation: Isolation,
    ) -> Result<PartitionRead, PartitionReadError> {
        let high_watermark = self.high_watermark();
        let last_stable_offset = self.last_stable_offset();
        let (local_start, end) = (self.local_start_offset(), self.log_end_offset());
        let start = self.start_with_remote(local_start);
        // Followers copy only local records.
        if offset < start
            || (offset < local_start && isolation == Isolation::LogEnd && bounds.is_some())
            || offset > end
        {
            return Err(PartitionReadError::OutOfRange { start, end });
        }
        let upper_bound = match isolation {
            Isolation::LogEnd => end,
            Isolation::HighWatermark => high_watermark,
            Isolation::LastStableOffset => last_stable_offset,
        };
        let slice = match bounds {
            Some(bounds) if offset < upper_bound => {
                let slice = match offset < local_start {
                    true => self.read_remote(RemoteRead { offset, upper_bound, bounds })?,
                    false => self.log().read(offset, bounds.max_bytes, upper_bound, bounds.min_one_batch)?,
                };
                (!slice.is_empty()).then_some(slice)
            }
            _ => None,
        };
        Ok(PartitionRead { high_watermark, last_stable_offset, log_start_offset: start, log_end_offset: end, slice })
    }

    /// Returns the latest epoch not above `epoch`, with its end offset (KIP-320). Returns `None` for an epoch that this
    /// replica has not seen.
    pub fn end_of_epoch(&self, epoch: i32) -> Option<(i32, i64)> {
        // Fast path: most readers last fetched from the current epoch.
        if epoch == self.leader_epoch() {
            return Some((epoch, self.log().log_end_offset()));
        }
        let local = match self.leader.lock().as_ref() {
            Some(leader) => leader.end_of_epoch(epoch, &Replica(&self.log())),
            None => self.log().end_offset_for_epoch(epoch),
        };
        local.map(|local| self.end_of_remote_epoch(epoch, local))
    }

    /// Returns the aborted transactions that overlap `from..to`, in the order of their first offsets.
    ///
    /// # Errors
    /// See [`PartitionReadError`]. `from` must still be in the log, because a deleted segment lists no aborts.
    pub async fn aborted_transactions(&self, from: i64, to: i64) -> Result<Vec<AbortedTxn>, PartitionReadError> {
        let mut aborted = self.log().aborted_transactions(from, to).await?;
        self.add_remote_aborted(from, to, &mut aborted).await?;
        // Afterwards: the start offset moves before a segment is deleted.
        let start = self.log_start_offset();
        if from < start {
            return Err(PartitionReadError::OutOfRange { start, end: self.log_end_offset() });
        }
        aborted.sort_unstable_by_key(|txn| (txn.first_offset, txn.last_offset));
        Ok(aborted)
    }

    /// Reads about `max_bytes` of committed batches, starting with the one that contains `offset`, and at least one if
    /// available. Concatenated, the chunks form whole batches; the first may start below `offset`. An empty result
    /// means that `offset` is the high watermark. Waits for the object store if necessary.
    ///
    /// # Errors
    /// See [`PartitionReadError`].
    pub async fn read_committed_batches(
        &self,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, PartitionReadError> {
        let bounds = ReadBounds { max_bytes, min_one_batch: true };
        let mut local_offset = offset;
        loop {
            let log = self.log();
            let local_start = self.local_start_offset();
            if let Some(remote) = self.remote().filter(|_| (self.log_start_offset()..local_start).contains(&offset)) {
                match Box::pin(remote.read(RemoteRead { offset, upper_bound: self.high_watermark(), bounds })).await? {
                    Some(batches) => return Ok(vec![batches]),
                    None => local_offset = local_start,
                }
            }
            let loaded = match self.read(local_offset, Some(bounds), Isolation::HighWatermark).map(|read| read.slice) {
                // A coordinator that loads its state must not wait for its turn.
                Ok(Some(slice)) if crate::is_internal(self.topic()) => slice.load().await.map_err(Into::into),
                Ok(Some(slice)) => slice.scheduled(IoClass::Queue).load().await.map_err(Into::into),
                other => other.map(|_| Vec::new()),
            };
            if loaded.is_err() && !Arc::ptr_eq(&log, &self.log()) {
                // The replica has moved to another directory.
                continue;
            }
            // Local retention may have deleted the records meanwhile.
            if self.local_start_offset() <= local_start.max(offset) || !self.is_tiered() {
                return loaded;
            }
        }
    }
}
