//! Reads from the local log or the object store, bounded by the isolation level.
//!
//! Fetch and ShareFetch plan with [`Partition::read`], and complete the slices that their response has room for. Other
//! readers do both with [`Partition::read_batches`]. Either way, the result is [`Batches`].

use std::sync::Arc;

use futures_util::future::BoxFuture;
use goatq_metadata::planted::Planted;
use goatq_protocol::record::split;
use goatq_storage::io::IoClass;
use goatq_storage::log::{Batches, Log, LogSlice, ViewError};

use crate::fetch::planner::{Isolation, ReadBounds, ReadRange};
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

/// Where a partition had its records when a read began.
struct Placement {
    log: Arc<Log>,
    start: i64,
    /// The offsets from `start` up to this one are in the object store.
    local_start: i64,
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
        loop {
            let placement = self.placement();
            let read = self.plan(&placement, offset, bounds, isolation);
            // A truncation may have removed a transaction's marker meanwhile.
            let is_unstable = isolation == Isolation::LastStableOffset
                && read.as_ref().is_ok_and(|read| read.last_stable_offset > self.last_stable_offset());
            if !is_unstable && self.still_holds(&placement, offset, &read) {
                return read;
            }
        }
    }

    fn plan(
        &self,
        placement: &Placement,
        offset: i64,
        bounds: Option<ReadBounds>,
        isolation: Isolation,
    ) -> Result<PartitionRead, PartitionReadError> {
        let Placement { start, local_start, .. } = *placement;
        let high_watermark = self.high_watermark();
        let last_stable_offset = self.last_stable_offset();
        let end = placement.log.log_end_offset();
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
                let range = ReadRange::new(offset, upper_bound, bounds, isolation);
                let remote = if offset < local_start { self.try_read_remote(range)? } else { None };
                let slice = match remote {
                    Some(batches) => batches.into(),
                    None => self.plan_local(placement, range)?,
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

    /// Reads about `max_bytes` of batches, starting with the one that contains `offset`. Waits for the disk or the object
    /// store, and starts again if the log changes meanwhile. [`Batches::next_offset`] is always past `offset`.
    ///
    /// # Errors
    /// The offset is out of range if `isolation` does not show it, or if `leader_epoch` has ended.
    pub fn read_batches(
        &self,
        leader_epoch: i32,
        offset: i64,
        max_bytes: usize,
        isolation: Isolation,
    ) -> BoxFuture<'_, Result<Batches, PartitionReadError>> {
        let bounds = ReadBounds { max_bytes, min_one_batch: true };
        Box::pin(async move {
            loop {
                let placement = self.placement();
                let end = self.end_for(isolation);
                let out_of_range = PartitionReadError::OutOfRange { start: placement.start, end };
                if !(placement.start..end).contains(&offset) {
                    return Err(out_of_range);
                }
                let read = self.load(&placement, ReadRange::new(offset, end, bounds, isolation)).await;
                if self.leader_epoch() != leader_epoch {
                    return Err(out_of_range);
                }
                if self.still_holds(&placement, offset, &read)
                    && let Some(batches) = self.apply_planted_defect(&placement, offset, read?)?
                {
                    return if batches.next_offset() > offset { Ok(batches) } else { Err(out_of_range) };
                }
            }
        })
    }

    /// Returns `None` if the log has changed.
    async fn load(&self, placement: &Placement, range: ReadRange) -> Result<Option<Batches>, PartitionReadError> {
        if range.offset < placement.local_start
            && let Some(remote) = self.remote()
            && let Some(batches) = Box::pin(remote.read(range)).await?
        {
            return Ok(Some(batches));
        }
        let mut slice = self.plan_local(placement, range)?;
        // A coordinator that loads its state must not wait for its turn.
        if !crate::is_internal(self.topic()) {
            slice = slice.scheduled(IoClass::Queue);
        }
        match slice.batches().await {
            Ok(batches) => Ok(Some(batches)),
            Err(ViewError::LogChanged) => Ok(None),
            Err(ViewError::Failed(error)) => Err(error.into()),
        }
    }

    /// Plans a read of which the object store has no record.
    fn plan_local(&self, placement: &Placement, range: ReadRange) -> Result<LogSlice, PartitionReadError> {
        let offset = range.offset.max(placement.local_start);
        let ReadBounds { max_bytes, min_one_batch } = range.bounds;
        let mut slice = placement.log.read(offset, max_bytes, range.upper_bound, min_one_batch)?;
        if range.wants_aborted {
            slice.include_aborted();
        }
        if self.context.planted.is_some_and(Planted::overlooks_retention) {
            slice.overlook_retention();
        }
        Ok(slice)
    }

    fn placement(&self) -> Placement {
        let log = self.log();
        // In this order: the local start offset never passes records that the manifest has yet to list.
        let local_start = log.log_start_offset();
        Placement { start: self.start_with_remote(local_start), local_start, log }
    }

    /// Returns whether a read has looked in the right place. The local log vouches for its own records.
    fn still_holds<T>(&self, before: &Placement, offset: i64, read: &Result<T, PartitionReadError>) -> bool {
        if read.is_ok() {
            return offset >= before.local_start || offset >= self.log_start_offset();
        }
        let now = self.placement();
        Arc::ptr_eq(&now.log, &before.log) && now.start == before.start && now.local_start == before.local_start
    }

    fn apply_planted_defect(
        &self,
        placement: &Placement,
        offset: i64,
        read: Option<Batches>,
    ) -> Result<Option<Batches>, PartitionReadError> {
        let Some(planted) = self.context.planted else { return Ok(read) };
        if planted.reads_gap_after_move() && !Arc::ptr_eq(&placement.log, &self.log()) {
            return Ok(Some(Batches::new(Vec::new(), offset + 1)));
        }
        if planted.parses_split_batches() && crate::is_internal(self.topic()) {
            for chunk in read.iter().flat_map(|batches| batches.select_for_wire(|_| true)) {
                if let Some(error) = split(&chunk).find_map(Result::err) {
                    return Err(PartitionReadError::Storage(error.to_string()));
                }
            }
        }
        Ok(read)
    }
}
