//! Looks up remote records by timestamp.

use std::cmp::Reverse;
use std::sync::Arc;

use goatq_metadata::record::RemoteEntry;
use goatq_objects::{ObjectError, SegmentReader};
use goatq_protocol::record::{BatchError, Limits, split};
use goatq_storage::log::TimestampOffset;

use super::read::Location;
use super::{RemoteLog, Result};

impl RemoteLog {
    /// Returns the first record whose timestamp is at or after `timestamp`.
    pub(crate) async fn offset_for_timestamp(&self, timestamp: i64, limits: Limits) -> Result<Option<TimestampOffset>> {
        let mut next = self.manifest.start_offset;
        let mut found = None;
        while found.is_none()
            && let Some(segment) = self.find(next, |entry| entry.max_timestamp >= timestamp).await?
        {
            let footer = self.footer(&segment).await?;
            let Some(block) = footer.block_at_time(timestamp, next) else {
                next = segment.end_offset;
                continue;
            };
            next = footer.blocks()[block].next_offset;
            let visit = |record: TimestampOffset| found = found.or((record.timestamp >= timestamp).then_some(record));
            self.scan(&segment, &footer, block, limits, visit).await?;
        }
        Ok(found)
    }

    /// Returns the first record with the maximum timestamp, if that is at least `at_least`.
    pub(crate) async fn max_timestamp_offset(&self, at_least: i64, limits: Limits) -> Result<Option<TimestampOffset>> {
        // An entry's maximum may belong to a deleted record, so it is only an upper bound.
        let rank = |entry: &RemoteEntry| (entry.max_timestamp, Reverse(entry.base_offset));
        let mut best = (at_least, Reverse(i64::MAX));
        let mut found = None;
        let mut entries = self.manifest.entries.clone();
        let start = self.manifest.start_offset;
        loop {
            entries.retain(|entry| entry.end_offset > start && rank(entry) > best);
            entries.sort_by_key(rank);
            let Some(entry) = entries.pop() else { return Ok(found) };
            if entry.level > 0 {
                entries.extend(self.page(entry).await?.iter());
                continue;
            }
            let footer = self.footer(&entry).await?;
            let live = footer.blocks().iter().enumerate().filter(|(_, block)| block.next_offset > start);
            let mut blocks: Vec<_> =
                live.map(|(at, block)| ((block.max_timestamp, Reverse(block.base_offset)), at)).collect();
            blocks.sort_unstable();
            while let Some((_, block)) = blocks.pop_if(|(rank, _)| *rank > best) {
                let visit = |record: TimestampOffset| {
                    let rank = (record.timestamp, Reverse(record.offset));
                    if rank > best {
                        (best, found) = (rank, Some(record));
                    }
                };
                self.scan(&entry, &footer, block, limits, visit).await?;
            }
        }
    }

    /// Visits the records of a block that are not deleted.
    async fn scan(
        &self,
        segment: &RemoteEntry,
        footer: &Arc<SegmentReader>,
        block: usize,
        limits: Limits,
        mut visit: impl FnMut(TimestampOffset),
    ) -> Result<()> {
        let mut batches =
            Location::of_block(&self.store, segment.id, footer.clone(), block).read_once(&self.store).await?;
        batches.truncate(footer.blocks()[block].bytes as usize);
        let corrupt = |error: BatchError| ObjectError::corrupt(&self.key(segment), error);
        for batch in split(&batches) {
            let batch = batch.map_err(corrupt)?;
            let base_offset = batch.header().base_offset;
            let leader_epoch = batch.header().partition_leader_epoch;
            let scanned = batch.scan_records(limits, |record| {
                let offset = base_offset.saturating_add(record.offset_delta.into());
                if offset >= self.manifest.start_offset {
                    visit(TimestampOffset { timestamp: record.timestamp, offset, leader_epoch });
                }
            });
            scanned.map_err(corrupt)?;
        }
        Ok(())
    }
}
