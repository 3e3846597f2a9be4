//! Looks up offsets and timestamps in a segment through its indexes, and verifies the entries that it uses.
//!
//! All operations are asynchronous and hold at most one window of the segment in memory.

use std::{
    io,
    sync::{Arc, atomic::AtomicU64},
};

use bytes::Bytes;
use goatq_protocol::record::{Batch, Limits};

use super::batches::Span;
use super::index::offset::OffsetEntry;
use super::index::sparse::SparseIndex;
use super::index::time::TimeEntry;
use super::{
    IndexSummary, Segment,
    cursor::{Cursor, HEADER_WINDOW, ScanError, ScannedBatch},
    unindexed::{is_understated, yield_now},
};
use crate::cache::blocks::BlockCache;
use crate::error::ReadError;
use crate::io::scheduler::ScheduledIo;
use crate::types::TimestampOffset;

/// A point-in-time view of a segment: its batches up to `end`, and its index entries.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) segment: Arc<Segment>,
    /// Bytes of whole batches.
    pub(crate) end: u64,
    /// A summary of the index files.
    pub(crate) summary: IndexSummary,
    /// Index entries of the active segment that are not in the files yet.
    pub(crate) pending_offsets: Vec<OffsetEntry>,
    pub(crate) pending_times: Vec<TimeEntry>,
    /// Whether the segment is sealed. Only then may its index files be replaced.
    pub(crate) sealed: bool,
}

/// The bounds of a segment read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    /// The read starts with the batch that contains this offset, or the first one after it.
    pub(crate) offset: i64,
    /// Batches that reach this offset are left out.
    pub(crate) upper_bound: i64,
    pub(crate) max_bytes: usize,
    /// The first batch may exceed `max_bytes`.
    pub(crate) min_one_batch: bool,
}

/// The result of a segment read.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadBatches {
    /// Whole batches.
    pub(crate) chunks: Vec<Bytes>,
    /// The offset and file position after the last batch, or `None` if nothing was read.
    pub(crate) next: Option<(i64, u64)>,
    /// Size of the next batch, if its header was read.
    pub(crate) next_len: Option<u64>,
    /// Base offset of that batch.
    pub(crate) next_base_offset: Option<i64>,
    /// The segment has no data at or after the offset.
    pub(crate) exhausted: bool,
}

/// Reads segments of one log directory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader<'a> {
    pub(crate) blocks: &'a BlockCache,
    /// Counts the segments whose indexes were rebuilt.
    pub(crate) rebuilds: &'a AtomicU64,
    /// The index interval in bytes, for rebuilding indexes.
    pub(crate) interval: u32,
    /// Maximum decompressed size of a batch.
    pub(crate) max_decompressed: u64,
    pub(crate) io: Option<&'a ScheduledIo>,
}

/// Converts a scan error to a read error. Corruption is returned to the client and does not stop the broker.
pub(crate) fn to_read_error(segment: &Segment, offset: i64, error: ScanError) -> ReadError {
    match error {
        ScanError::Io(error) => ReadError::Io(error),
        ScanError::Invalid { position, reason } => {
            ReadError::Corrupt { offset, segment: segment.base_offset, position, reason }
        }
    }
}

impl<'a> Reader<'a> {
    pub(super) fn offsets<'s>(&self, view: &'s View) -> SparseIndex<'s>
    where
        'a: 's,
    {
        SparseIndex { slot: &view.segment.offset_index, blocks: self.blocks, entries: view.summary.offset_entries }
    }

    /// Returns the last index entry at or before `offset`.
    pub(super) async fn floor(&self, view: &View, offset: i64) -> io::Result<Option<OffsetEntry>> {
        let relative = offset.saturating_sub(view.segment.base_offset);
        let before = |entry: &OffsetEntry| i64::from(entry.relative_offset) <= relative;
        let pending = view.pending_offsets.partition_point(before);
        if pending > 0 {
            return Ok(view.pending_offsets.get(pending - 1).copied());
        }
        let found = self.offsets(view).last_where::<OffsetEntry>(before).await?;
        Ok(found.map(|(_, entry)| entry))
    }

    /// Returns a cursor at or before the batch that contains `offset`. Rebuilds a sealed segment's indexes if the entry
    /// turns out to be wrong.
    pub(crate) async fn seek(&self, view: &View, offset: i64, window: usize) -> Result<Cursor, ReadError> {
        let base = view.segment.base_offset;
        let file = view.segment.log.get()?;
        let cursor = |position| Cursor::new(file.clone(), base, position, view.end, window).scheduled(self.io.cloned());
        let is_wrong = match self.floor(view, offset).await? {
            Some(entry) => match self.seek_entry(view, entry, window).await? {
                Some(cursor) => return Ok(cursor),
                None => true,
            },
            None => view.summary.offset_entries > 0 && self.offsets(view).get::<OffsetEntry>(0).await?.is_none(),
        };
        if is_wrong {
            self.on_wrong_entry(view).await?;
        }
        Ok(cursor(0))
    }

    /// Returns a cursor before the batch that an index entry points to, or `None` if that batch is not there.
    pub(super) async fn seek_entry(
        &self,
        view: &View,
        entry: OffsetEntry,
        window: usize,
    ) -> Result<Option<Cursor>, ReadError> {
        let Ok(position) = u64::try_from(entry.position) else { return Ok(None) };
        let base = view.segment.base_offset;
        let mut cursor =
            Cursor::new(view.segment.log.get()?, base, position, view.end, window).scheduled(self.io.cloned());
        match cursor.next().await {
            Ok(Some(found)) if found.header.last_offset() == base + i64::from(entry.relative_offset) => {
                cursor.rewind(found.position, base);
                Ok(Some(cursor))
            }
            Ok(_) | Err(ScanError::Invalid { .. }) => Ok(None),
            Err(ScanError::Io(error)) => Err(error.into()),
        }
    }

    /// Returns the first record from offset `start` on whose timestamp is at or after `timestamp`.
    pub(crate) async fn find_time(
        &self,
        view: &View,
        span: &Span,
        timestamp: i64,
        start: i64,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let entry = self.time_floor(view, timestamp).await?;
        let base = view.segment.base_offset;
        let indexed_offset = entry.map_or(base, |entry| base.saturating_add(i64::from(entry.relative_offset)));
        let indexed_offset = view
            .segment
            .unindexed
            .lock()
            .search_start(timestamp)
            .map_or(indexed_offset, |offset| offset.min(indexed_offset));
        let mut cursor = self.open(view, span, indexed_offset.max(start), None, HEADER_WINDOW).await?;
        loop {
            let found = match cursor.next().await {
                Ok(Some(found)) => found,
                Ok(None) => return Ok(None),
                Err(error) => return Err(to_read_error(&view.segment, start, error)),
            };
            let older = found.header.max_timestamp < timestamp && !is_understated(&found.header);
            if found.header.last_offset() < start {
                continue;
            }
            if older {
                // Only the CRC shows that the timestamp is intact.
                cursor.check_crc(&found).await.map_err(|error| to_read_error(&view.segment, start, error))?;
                continue;
            }
            let bytes = cursor.load(&found).await.map_err(|error| to_read_error(&view.segment, start, error))?;
            if let Some(record) = self.first_record(view, &found, bytes, timestamp, start)? {
                return Ok(Some(record));
            }
            yield_now().await;
        }
    }

    /// Returns the first record with the maximum timestamp from offset `start` on. Falls back to a scan if the indexed
    /// batch is below `start` or compaction has emptied it.
    pub(crate) async fn find_newest(
        &self,
        view: &View,
        span: &Span,
        start: i64,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let found = self.find_time(view, span, view.summary.max_timestamp, start).await?;
        if found.is_some() {
            return Ok(found);
        }
        let mut cursor = self.open(view, span, start, None, HEADER_WINDOW).await?;
        let mut newest = None;
        while let Some(found) = cursor.next().await.map_err(|error| to_read_error(&view.segment, start, error))? {
            if found.header.record_count == 0 || found.header.last_offset() < start {
                continue;
            }
            // The header's maximum timestamp also covers records below `start`.
            newest = newest.max(if found.header.base_offset < start || is_understated(&found.header) {
                yield_now().await;
                let bytes = cursor.load(&found).await.map_err(|error| to_read_error(&view.segment, start, error))?;
                self.newest_in(view, &found, bytes, start)?
            } else {
                Some(found.header.max_timestamp)
            });
        }
        match newest.filter(|timestamp| *timestamp >= 0) {
            Some(timestamp) => self.find_time(view, span, timestamp, start).await,
            None => Ok(None),
        }
    }

    /// Returns the first record of a batch that is at or after both `timestamp` and offset `start`.
    fn first_record(
        &self,
        view: &View,
        found: &ScannedBatch,
        bytes: Bytes,
        timestamp: i64,
        start: i64,
    ) -> Result<Option<TimestampOffset>, ReadError> {
        let mut first = None;
        self.visit_records(view, found, bytes, start, |record| {
            if record.timestamp >= timestamp {
                first.get_or_insert(record);
            }
        })?;
        Ok(first)
    }

    /// Returns the maximum timestamp of a batch's records from offset `start` on.
    fn newest_in(&self, view: &View, found: &ScannedBatch, bytes: Bytes, start: i64) -> Result<Option<i64>, ReadError> {
        let mut newest = None;
        self.visit_records(view, found, bytes, start, |record| newest = newest.max(Some(record.timestamp)))?;
        Ok(newest)
    }

    /// Visits a batch's records at or after an offset, without holding any in memory.
    fn visit_records(
        &self,
        view: &View,
        found: &ScannedBatch,
        bytes: Bytes,
        start: i64,
        mut visit: impl FnMut(TimestampOffset),
    ) -> Result<(), ReadError> {
        let corrupt = |reason: String| ReadError::Corrupt {
            offset: found.header.base_offset,
            segment: view.segment.base_offset,
            position: found.position,
            reason,
        };
        let batch = Batch::parse(bytes).map_err(|error| corrupt(error.to_string()))?;
        let header = &found.header;
        let scanned = batch.scan_records(Limits { max_decompressed_bytes: self.max_decompressed }, |record| {
            let offset = header.base_offset + i64::from(record.offset_delta.clamp(0, header.last_offset_delta));
            if offset >= start {
                visit(TimestampOffset {
                    timestamp: record.timestamp,
                    offset,
                    leader_epoch: header.partition_leader_epoch,
                });
            }
        });
        match scanned {
            // An unreadable batch that was stored without validation must not fail every lookup that passes it.
            Err(error) if !is_understated(header) => Err(corrupt(error.to_string())),
            _ => Ok(()),
        }
    }

    /// Returns a view of a sealed segment. On first use, verifies the indexes against the batches and rebuilds them if
    /// they are missing, padded, corrupt or stale.
    pub(crate) async fn view(&self, segment: &Arc<Segment>) -> Result<View, ReadError> {
        let mut view = View {
            segment: segment.clone(),
            end: segment.size(),
            summary: segment.summary().unwrap_or_default(),
            pending_offsets: Vec::new(),
            pending_times: Vec::new(),
            sealed: true,
        };
        if segment.summary().is_none() {
            view.summary = self.verify_or_rebuild(&mut view).await?;
        }
        Ok(view)
    }
}
