//! The active segment's writer: tracks appended batches and maintains the indexes by Kafka's rules.
//!
//! A batch gets an offset index entry if more than `index.interval.bytes` were appended since the last entry. A time
//! index entry accompanies it if the maximum timestamp has increased, and a final one is added when the segment is
//! sealed. Entries are buffered until there are a few hundred, then written without a sync. A checkpoint syncs them,
//! and recovery rebuilds any that a crash loses.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use goatq_protocol::record::{Batch, BatchHeader};

use super::index::Entry;
use super::index::offset::OffsetEntry;
use super::index::time::TimeEntry;
use super::reader::View;
use super::{IndexSummary, Segment, relative, unindexed::header_timestamp};
use crate::cache::files::FileSlot;
use crate::config::LogConfig;
use crate::io::unless_exhausted;

/// Entries kept in memory before they are written.
const PENDING_ENTRIES: usize = 256;
/// Maintenance writes the entries of staged batches. An append does so only at this many.
const MAX_STAGED_ENTRIES: usize = 16 * PENDING_ENTRIES;

/// Generates the index entries for a segment's batches.
#[derive(Clone, Debug)]
pub(crate) struct IndexBuilder {
    base_offset: i64,
    interval: u64,
    bytes_since_entry: u64,
    max_timestamp: i64,
    max_timestamp_offset: i64,
    last_offset_entry: Option<OffsetEntry>,
    last_time_entry: Option<TimeEntry>,
    /// Entries not yet written.
    pub(crate) offsets: Vec<OffsetEntry>,
    pub(crate) times: Vec<TimeEntry>,
}

impl IndexBuilder {
    /// Creates a builder for an empty segment.
    pub(crate) fn new(base_offset: i64, interval: u32) -> IndexBuilder {
        IndexBuilder {
            base_offset,
            interval: u64::from(interval),
            bytes_since_entry: 0,
            max_timestamp: -1,
            max_timestamp_offset: base_offset,
            last_offset_entry: None,
            last_time_entry: None,
            offsets: Vec::new(),
            times: Vec::new(),
        }
    }

    /// Resumes at the batch that the offset entry points to. That batch must be added next.
    pub(crate) fn resume(
        base_offset: i64,
        interval: u32,
        offset: OffsetEntry,
        time: Option<TimeEntry>,
    ) -> IndexBuilder {
        IndexBuilder {
            max_timestamp: time.map_or(-1, |time| time.timestamp),
            max_timestamp_offset: time.map_or(base_offset, |time| base_offset + i64::from(time.relative_offset)),
            last_offset_entry: Some(offset),
            last_time_entry: time,
            ..IndexBuilder::new(base_offset, interval)
        }
    }

    /// Indexes the next batch.
    pub(crate) fn add(&mut self, position: u64, header: &BatchHeader) {
        if header.max_timestamp > self.max_timestamp {
            self.max_timestamp = header.max_timestamp;
            self.max_timestamp_offset = header.last_offset();
        }
        if self.bytes_since_entry > self.interval {
            let relative_offset = relative(self.base_offset, header.last_offset());
            if let (Some(relative_offset), Ok(position)) = (relative_offset, i32::try_from(position)) {
                let entry = OffsetEntry { relative_offset, position };
                if self.last_offset_entry.is_none_or(|last| entry.follows(&last)) {
                    self.offsets.push(entry);
                    self.last_offset_entry = Some(entry);
                    self.add_time();
                    self.bytes_since_entry = 0;
                }
            }
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(header.size() as u64);
    }

    /// Adds a time index entry for the segment's maximum timestamp, unless the last entry already has it.
    pub(crate) fn add_time(&mut self) {
        let Some(relative_offset) = relative(self.base_offset, self.max_timestamp_offset) else { return };
        let entry = TimeEntry { timestamp: self.max_timestamp, relative_offset };
        if self.last_time_entry.map_or(entry.may_be_first(), |last| entry.follows(&last)) {
            self.times.push(entry);
            self.last_time_entry = Some(entry);
        }
    }

    /// Adds no more time index entries, because a corrupt batch may have any timestamp.
    pub(crate) fn end_times(&mut self) {
        (self.max_timestamp, self.max_timestamp_offset) = (i64::MAX, -1);
    }

    /// Summarizes indexes that consist of the entries not yet written.
    pub(crate) fn summary(&self) -> IndexSummary {
        IndexSummary {
            offset_entries: self.offsets.len() as u64,
            time_entries: self.times.len() as u64,
            max_timestamp: self.max_timestamp,
            max_timestamp_offset: self.max_timestamp_offset,
        }
    }

    /// Returns the maximum timestamp so far and the last offset of the first batch that has it.
    pub(crate) fn max_timestamp(&self) -> (i64, i64) {
        (self.max_timestamp, self.max_timestamp_offset)
    }
}

/// A summary of batches about to be appended to one segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendSummary {
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) max_timestamp: i64,
    pub(crate) bytes: u64,
}

impl AppendSummary {
    /// Summarises one or more batches whose offsets are assigned.
    pub(crate) fn of(batches: &[Batch]) -> AppendSummary {
        AppendSummary {
            base_offset: batches.first().map_or(0, |batch| batch.header().base_offset),
            last_offset: batches.last().map_or(0, |batch| batch.header().last_offset()),
            max_timestamp: batches.iter().map(|batch| header_timestamp(batch.header())).max().unwrap_or(-1),
            bytes: batches.iter().map(|batch| batch.size() as u64).sum(),
        }
    }
}

/// The writer of a log's active segment.
#[derive(Debug)]
pub(crate) struct SegmentWriter {
    pub(crate) segment: Arc<Segment>,
    /// Wall-clock time at which this process created or opened the segment. Determines its age if records have no
    /// timestamps.
    pub(crate) created_ms: i64,
    /// Maximum timestamp of the first batch, from which the segment's age is measured.
    pub(crate) first_timestamp: Option<i64>,
    builder: IndexBuilder,
    /// Bytes of all batches, written or staged.
    size: u64,
    offsets_written: u64,
    times_written: u64,
}

impl SegmentWriter {
    /// Creates a writer. The segment's index files must match the builder's state exactly.
    pub(crate) fn new(segment: Arc<Segment>, builder: IndexBuilder, written: (u64, u64), created_ms: i64) -> Self {
        let (offsets_written, times_written) = written;
        let size = segment.size();
        SegmentWriter { segment, created_ms, first_timestamp: None, builder, size, offsets_written, times_written }
    }

    /// See [`IndexBuilder::end_times`].
    pub(crate) fn end_times(&mut self) {
        self.builder.end_times();
    }

    /// Continues with a builder that has seen all batches, and whose entries have replaced the index files.
    pub(crate) fn adopt_indexes(&mut self, mut builder: IndexBuilder) {
        self.offsets_written = std::mem::take(&mut builder.offsets).len() as u64;
        self.times_written = std::mem::take(&mut builder.times).len() as u64;
        self.builder = builder;
    }

    /// Returns the size of all batches, including staged ones.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    /// Returns the number of offset index entries, written or buffered.
    pub(crate) fn offset_entries(&self) -> u64 {
        self.offsets_written + self.builder.offsets.len() as u64
    }

    /// Returns the buffered entries.
    pub(crate) fn pending(&self) -> (&[OffsetEntry], &[TimeEntry]) {
        (&self.builder.offsets, &self.builder.times)
    }

    /// Returns whether either index is too full for another batch.
    fn index_full(&self, config: &LogConfig) -> bool {
        self.offsets_written + self.builder.offsets.len() as u64 >= config.max_offset_entries()
            || self.times_written + self.builder.times.len() as u64 >= config.max_time_entries()
    }

    /// Returns whether the append requires a new segment. `jitter_ms` is subtracted from the segment's lifetime.
    pub(crate) fn must_roll(&self, config: &LogConfig, jitter_ms: i64, now_ms: i64, append: &AppendSummary) -> bool {
        if relative(self.segment.base_offset, append.last_offset).is_none() {
            return true;
        }
        if self.size() == 0 {
            return false;
        }
        let age = match self.first_timestamp {
            Some(first) if first >= 0 && append.max_timestamp >= 0 => append.max_timestamp.saturating_sub(first),
            _ => now_ms.saturating_sub(self.created_ms),
        };
        self.size().saturating_add(append.bytes) > config.segment_limit()
            || age > config.segment_lifetime_ms().saturating_sub(jitter_ms)
            || self.index_full(config)
    }

    /// Records a batch written at `position`, at or after the current end. Writes the buffered index entries once there
    /// are enough.
    pub(crate) fn record_written(&mut self, position: u64, header: &BatchHeader) -> io::Result<()> {
        self.segment.set_size(position + header.size() as u64);
        self.record(position, header, PENDING_ENTRIES)
    }

    /// Records a staged batch, which is indexed now and written later.
    pub(crate) fn record_staged(&mut self, position: u64, header: &BatchHeader) -> io::Result<()> {
        self.record(position, header, MAX_STAGED_ENTRIES)
    }

    /// Returns whether the buffered entries are worth a write.
    pub(crate) fn has_due_entries(&self) -> bool {
        self.builder.offsets.len() >= PENDING_ENTRIES
    }

    fn record(&mut self, position: u64, header: &BatchHeader, max_pending: usize) -> io::Result<()> {
        self.first_timestamp.get_or_insert(header_timestamp(header));
        self.segment.unindexed.lock().observe(position, header);
        if header.record_count == 0 {
            self.segment.condition.lock().on_empty_batch(position);
        }
        self.builder.add(position, header);
        self.size = position + header.size() as u64;
        // Each attempt encodes all buffered entries, so a full disk must not cause one per batch.
        let pending = self.builder.offsets.len();
        if pending > 0 && pending.is_multiple_of(max_pending) { self.write_indexes_unless_full() } else { Ok(()) }
    }

    /// Like [`Self::write_indexes`], but without space or descriptors the entries stay in memory. A checkpoint or a
    /// seal writes them before anything relies on the files.
    pub(crate) fn write_indexes_unless_full(&mut self) -> io::Result<()> {
        unless_exhausted(self.write_indexes())
    }

    /// Writes the buffered index entries whose batches are in the file.
    pub(crate) fn write_indexes(&mut self) -> io::Result<()> {
        let (offsets, times) = self.written_entries();
        write_entries(&self.segment.offset_index, &mut self.offsets_written, &mut self.builder.offsets, offsets)?;
        write_entries(&self.segment.time_index, &mut self.times_written, &mut self.builder.times, times)
    }

    /// Returns how many buffered entries of each index point to batches in the file.
    fn written_entries(&self) -> (usize, usize) {
        let (offsets, times) = self.pending();
        if self.segment.size() == self.size {
            return (offsets.len(), times.len());
        }
        let in_file = |entry: &OffsetEntry| u64::try_from(entry.position).is_ok_and(|at| at < self.segment.size());
        let offset_count = offsets.partition_point(in_file);
        let last = offsets.get(offset_count.wrapping_sub(1)).map_or(-1, |entry| entry.relative_offset);
        (offset_count, times.partition_point(|time| time.relative_offset <= last))
    }

    /// Returns a view of the batches that are in the file.
    pub(crate) fn view(&self) -> View {
        let (offset_count, time_count) = self.written_entries();
        View {
            segment: self.segment.clone(),
            end: self.segment.size(),
            summary: self.summary(),
            pending_offsets: self.builder.offsets[..offset_count].to_vec(),
            pending_times: self.builder.times[..time_count].to_vec(),
            sealed: false,
        }
    }

    fn summary(&self) -> IndexSummary {
        IndexSummary {
            offset_entries: self.offsets_written,
            time_entries: self.times_written,
            ..self.builder.summary()
        }
    }

    /// Seals the segment by completing its indexes.
    pub(crate) fn seal(&mut self) -> io::Result<()> {
        self.builder.add_time();
        let offsets = self.builder.offsets.len();
        let times = self.builder.times.len();
        write_entries(&self.segment.offset_index, &mut self.offsets_written, &mut self.builder.offsets, offsets)?;
        write_entries(&self.segment.time_index, &mut self.times_written, &mut self.builder.times, times)?;
        self.segment.set_summary(Some(self.summary()));
        self.segment.condition.lock().is_reopened = false;
        Ok(())
    }
}

/// Appends the first `count` entries to an index file. Creates the file if it is missing, even if `count` is 0.
fn write_entries<E: Entry>(
    slot: &Arc<FileSlot>,
    written: &mut u64,
    pending: &mut Vec<E>,
    count: usize,
) -> io::Result<()> {
    let file = slot.get_or_create()?;
    if count > 0 {
        let mut bytes = Vec::with_capacity(count * E::SIZE);
        pending[..count].iter().for_each(|entry| entry.encode(&mut bytes));
        file.write_at(&[IoSlice::new(&bytes)], *written * E::SIZE as u64)?;
        *written += count as u64;
        pending.drain(..count);
    }
    Ok(())
}
