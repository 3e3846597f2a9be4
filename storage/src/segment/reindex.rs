//! Verifies a segment's offset index and time index against its batches, and rebuilds them.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering;

use futures_util::future::BoxFuture;
use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader};

use super::cursor::{Cursor, FULL_SCAN_WINDOW, HEADER_WINDOW, ScanError, ScannedBatch};
use super::index::Entry;
use super::index::offset::OffsetEntry;
use super::index::sparse::{SparseIndex, count_entries};
use super::index::time::TimeEntry;
use super::reader::{Reader, View};
use super::unindexed::yield_now;
use super::writer::IndexBuilder;
use super::{IndexSummary, Segment};
use crate::error::ReadError;
use crate::io::is_resource_exhausted;

/// An index is stale if the data after its last entry exceeds both this many batches and this many bytes.
const STALE_BATCHES: u64 = 64;
const STALE_BYTES: u64 = 64 * 4096;

/// Approximate number of index entries to verify against their batches.
const PROBES: u64 = 16;

/// Lets a reader go on by the batches alone.
const WITHOUT_INDEXES: IndexSummary =
    IndexSummary { offset_entries: 0, time_entries: 0, max_timestamp: i64::MAX, max_timestamp_offset: -1 };

impl View {
    /// Returns whether a truncation has overtaken this view of a sealed segment. The indexes are then the writer's.
    fn is_outdated(&self) -> bool {
        self.segment.condition.lock().is_reopened || self.end != self.segment.size()
    }
}

impl Reader<'_> {
    /// Runs once per segment. The box keeps its code and state out of the future of every read.
    pub(super) fn verify_or_rebuild<'b>(
        &'b self,
        view: &'b mut View,
    ) -> BoxFuture<'b, Result<IndexSummary, ReadError>> {
        Box::pin(async move {
            let verified = self.verify(view).await?;
            if view.is_outdated() {
                return Ok(WITHOUT_INDEXES);
            }
            // Another reader, or a roll after a truncation, may have been faster.
            let Some(summary) = view.segment.summary().or(verified) else { return self.rebuild(view).await };
            view.segment.set_summary(Some(summary));
            Ok(summary)
        })
    }

    /// Returns the index summary, or `None` if the batches after the last entries contradict it.
    async fn verify(&self, view: &mut View) -> Result<Option<IndexSummary>, ReadError> {
        let segment = view.segment.clone();
        let counts = async {
            let offsets = count_entries::<OffsetEntry>(&segment.offset_index, self.blocks).await?;
            let times = count_entries::<TimeEntry>(&segment.time_index, self.blocks).await?;
            io::Result::Ok((offsets, times))
        };
        (view.summary.offset_entries, view.summary.time_entries) = match counts.await {
            Ok(counts) => counts,
            Err(error) if !is_resource_exhausted(&error) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let times = SparseIndex { slot: &segment.time_index, blocks: self.blocks, entries: view.summary.time_entries };
        let newest = match view.summary.time_entries.checked_sub(1) {
            Some(last) => times.get::<TimeEntry>(last).await?,
            None => None,
        };
        if newest.is_some_and(|newest| newest.timestamp < 0 || newest.relative_offset < 0) {
            return Ok(None);
        }
        let indexed_offset =
            newest.map_or(segment.base_offset, |newest| segment.base_offset + i64::from(newest.relative_offset));
        view.summary.max_timestamp = newest.map_or(-1, |newest| newest.timestamp);
        view.summary.max_timestamp_offset = indexed_offset;
        let agrees = self.agrees_with_tail(view, indexed_offset).await?;
        Ok(agrees.then_some(view.summary))
    }

    /// Returns whether the last time index entry is correct, no later batch is newer, and little data follows the last
    /// offset index entry.
    async fn agrees_with_tail(&self, view: &View, indexed_offset: i64) -> Result<bool, ReadError> {
        let last = match view.summary.offset_entries.checked_sub(1) {
            Some(last) => self.offsets(view).get::<OffsetEntry>(last).await?,
            None => None,
        };
        let mut cursor = match self.floor(view, indexed_offset).await? {
            Some(entry) => match self.seek_entry(view, entry, HEADER_WINDOW).await? {
                Some(cursor) => cursor,
                None => return Ok(false),
            },
            None => Cursor::new(view.segment.log.get()?, view.segment.base_offset, 0, view.end, HEADER_WINDOW),
        };
        let indexed = last.map_or(0, |last| u64::try_from(last.position).unwrap_or(0));
        let mut batches = 0;
        let mut bytes = 0;
        let mut entry_seen = view.summary.time_entries == 0;
        let mut jumped = false;
        loop {
            let found = match cursor.next().await {
                Ok(Some(found)) => found,
                // An entry for an offset that the segment lacks is invalid. Corruption is reported later, by the read
                // that hits it.
                Ok(None) | Err(ScanError::Invalid { .. }) => return Ok(entry_seen),
                Err(ScanError::Io(error)) => return Err(error.into()),
            };
            let is_indexed_batch = view.summary.time_entries > 0
                && (found.header.base_offset..=found.header.last_offset()).contains(&indexed_offset);
            let newer = found.header.max_timestamp > view.summary.max_timestamp
                || (is_indexed_batch && found.header.max_timestamp != view.summary.max_timestamp);
            entry_seen |= is_indexed_batch;
            if found.position >= indexed {
                (batches, bytes) = (batches + 1, bytes + found.len());
            }
            if newer || (batches > STALE_BATCHES && bytes > STALE_BYTES) {
                return Ok(false);
            }
            if entry_seen && !jumped && found.end() + STALE_BYTES < indexed {
                jumped = true;
                let Some(tail) = self.probe(view, indexed_offset).await? else { return Ok(false) };
                cursor = tail;
            }
        }
    }

    /// Verifies a sample of the offset index entries after an offset against their batches. This avoids scanning most
    /// of a segment whose timestamps do not increase. Returns a cursor before the last entry's batch, or `None` if a
    /// batch is missing or newer than the time index.
    async fn probe(&self, view: &View, indexed_offset: i64) -> Result<Option<Cursor>, ReadError> {
        let offsets = self.offsets(view);
        let relative = indexed_offset.saturating_sub(view.segment.base_offset);
        let before = offsets.last_where::<OffsetEntry>(|entry| i64::from(entry.relative_offset) <= relative).await?;
        let first = before.map_or(0, |(number, _)| number + 1);
        let step = view.summary.offset_entries.saturating_sub(first) / PROBES;
        let mut tail = None;
        for number in (first..view.summary.offset_entries).rev().step_by(usize::try_from(step.max(1)).unwrap_or(1)) {
            let Some(entry) = offsets.get::<OffsetEntry>(number).await? else { return Ok(None) };
            let window = if tail.is_none() { HEADER_WINDOW } else { BATCH_HEADER_LEN };
            let Some(mut cursor) = self.seek_entry(view, entry, window).await? else { return Ok(None) };
            let position = cursor.position();
            let floor = cursor.floor();
            match cursor.next().await {
                Ok(Some(found)) if found.header.max_timestamp <= view.summary.max_timestamp => {}
                Err(ScanError::Io(error)) => return Err(error.into()),
                _ => return Ok(None),
            }
            cursor.rewind(position, floor);
            tail.get_or_insert(cursor);
        }
        Ok(tail)
    }

    /// Returns the last time index entry at or before `timestamp`, if the batches confirm it.
    pub(super) async fn time_floor(&self, view: &View, timestamp: i64) -> Result<Option<TimeEntry>, ReadError> {
        let before = |entry: &TimeEntry| entry.timestamp <= timestamp;
        if let Some(entry) = view.pending_times.iter().copied().rfind(before) {
            return Ok(Some(entry));
        }
        let times =
            SparseIndex { slot: &view.segment.time_index, blocks: self.blocks, entries: view.summary.time_entries };
        let Some((number, entry)) = times.last_where::<TimeEntry>(before).await? else { return Ok(None) };
        let is_in_order = times.get::<TimeEntry>(number + 1).await?.is_none_or(|next| next.follows(&entry));
        if is_in_order && self.confirms(view, entry).await? {
            return Ok(Some(entry));
        }
        self.on_wrong_entry(view).await?;
        Ok(None)
    }

    /// Returns whether an entry's batch has its timestamp, and the batches just before it are older.
    pub(crate) async fn confirms(&self, view: &View, entry: TimeEntry) -> Result<bool, ReadError> {
        let offset = view.segment.base_offset.saturating_add(i64::from(entry.relative_offset));
        let mut cursor = self.seek(view, offset - 1, HEADER_WINDOW).await?;
        loop {
            match cursor.next().await {
                Ok(Some(ScannedBatch { header, .. })) if header.last_offset() >= offset => {
                    return Ok(header.base_offset <= offset && header.max_timestamp == entry.timestamp);
                }
                Ok(Some(found)) if found.header.max_timestamp < entry.timestamp => {}
                Ok(_) | Err(ScanError::Invalid { .. }) => return Ok(false),
                Err(ScanError::Io(error)) => return Err(error.into()),
            }
        }
    }

    /// Rebuilds the indexes of a sealed segment. If that has failed before, or the segment is active, leaves it to the
    /// log.
    pub(super) fn on_wrong_entry<'b>(&'b self, view: &'b View) -> BoxFuture<'b, Result<(), ReadError>> {
        Box::pin(async move {
            if view.sealed && !view.is_outdated() && !view.segment.has_suspect_indexes() {
                self.rebuild(view).await?;
            }
            view.segment.set_suspect_indexes(true);
            Ok(())
        })
    }

    /// Builds the indexes of a sealed segment from its batches and replaces the files.
    async fn rebuild(&self, view: &View) -> Result<IndexSummary, ReadError> {
        let segment = &view.segment;
        tracing::warn!(segment = %segment.log.path().display(), "rebuilding missing, stale or corrupt segment indexes");
        let mut cursor = Cursor::new(segment.log.get()?, segment.base_offset, 0, view.end, FULL_SCAN_WINDOW);
        let mut builder = IndexBuilder::new(segment.base_offset, self.interval);
        let mut is_whole = true;
        loop {
            let position = cursor.position();
            let floor = cursor.floor();
            match cursor.next_verified().await {
                Ok(Some(found)) => {
                    builder.add(found.position, &found.header);
                    if found.position / FULL_SCAN_WINDOW as u64 != found.end() / FULL_SCAN_WINDOW as u64 {
                        yield_now().await;
                    }
                }
                Ok(None) => break,
                Err(ScanError::Invalid { .. }) => {
                    is_whole = false;
                    builder.end_times();
                    cursor.rewind(position, floor);
                    if !cursor.resync().await? {
                        break;
                    }
                }
                Err(ScanError::Io(error)) => return Err(error.into()),
            }
        }
        if view.is_outdated() {
            return Ok(WITHOUT_INDEXES);
        }
        builder.add_time();
        let mut summary = builder.summary();
        if let Some(known) = segment.summary().filter(|_| !is_whole) {
            (summary.max_timestamp, summary.max_timestamp_offset) = (known.max_timestamp, known.max_timestamp_offset);
        }
        if let Err(error) = segment.replace_indexes(&builder).await {
            tracing::warn!(segment = %segment.log.path().display(), %error, "failed to write rebuilt indexes; reading the segment without them until a later attempt succeeds");
            (summary.offset_entries, summary.time_entries) = (0, 0);
            segment.set_suspect_indexes(true);
        } else if is_whole && (segment.summary().is_some() || summary != view.summary) {
            // Indexes with a large interval only look stale, and come out the same.
            self.rebuilds.fetch_add(1, Ordering::Relaxed);
        }
        segment.set_summary(Some(summary));
        Ok(summary)
    }
}

impl Segment {
    /// Replaces the offset index and the time index with the builder's entries.
    pub(crate) async fn replace_indexes(&self, builder: &IndexBuilder) -> io::Result<()> {
        self.offset_index.replace(&encode(&builder.offsets)).await?;
        self.time_index.replace(&encode(&builder.times)).await
    }
}

fn encode<E: Entry>(entries: &[E]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * E::SIZE);
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    bytes
}

/// Decodes an index file up to its zero padding.
fn decode<E: Entry>(content: &[u8]) -> VecDeque<E> {
    let len = content.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    content.chunks_exact(E::SIZE).take(len.div_ceil(E::SIZE)).filter_map(E::decode).collect()
}

/// Compares every entry of both indexes with the batches. It accepts any spacing, which depends on who wrote them.
#[derive(Debug)]
pub(crate) struct IndexCheck {
    base_offset: i64,
    /// The entries that no batch has matched yet.
    offsets: VecDeque<OffsetEntry>,
    times: VecDeque<TimeEntry>,
    /// What the log believed when the files were read.
    expected: Option<IndexSummary>,
    /// The timestamp of the last time index entry.
    last_timestamp: i64,
    is_short: bool,
    /// The right indexes for the batches so far.
    pub(crate) builder: IndexBuilder,
}

impl IndexCheck {
    /// Starts with the content of the offset index and of the time index.
    pub(crate) fn new(base_offset: i64, interval: u32, files: [&[u8]; 2], expected: Option<IndexSummary>) -> Self {
        let offsets = decode::<OffsetEntry>(files[0]);
        let times = decode::<TimeEntry>(files[1]);
        let is_short = expected.is_some_and(|expected| {
            (offsets.len() as u64) < expected.offset_entries || (times.len() as u64) < expected.time_entries
        });
        let last_timestamp = times.back().map_or(-1, |last| last.timestamp);
        let builder = IndexBuilder::new(base_offset, interval);
        IndexCheck { base_offset, offsets, times, expected, last_timestamp, is_short, builder }
    }

    /// Adds the next batch.
    pub(crate) fn add(&mut self, position: u64, header: &BatchHeader) {
        let offset = |relative: i32| self.base_offset.saturating_add(i64::from(relative));
        if self.offsets.front().is_some_and(|entry| {
            u64::try_from(entry.position) == Ok(position) && offset(entry.relative_offset) == header.last_offset()
        }) {
            self.offsets.pop_front();
        }
        if self.times.front().is_some_and(|entry| {
            entry.timestamp == header.max_timestamp
                && entry.timestamp > self.builder.max_timestamp().0
                && (header.base_offset..=header.last_offset()).contains(&offset(entry.relative_offset))
        }) {
            self.times.pop_front();
        }
        self.builder.add(position, header);
    }

    /// Returns whether the indexes are right, after the last batch. `was_sealed` refers to the time of [`Self::new`].
    pub(crate) fn has_passed(&self, was_sealed: bool) -> bool {
        let newest = self.builder.max_timestamp().0;
        // Timestamp 0 may have no entry, because that looks like padding.
        let is_newest = |timestamp: i64| timestamp.max(0) == newest.max(0);
        let is_complete =
            is_newest(self.last_timestamp) && self.expected.is_none_or(|summary| is_newest(summary.max_timestamp));
        self.offsets.is_empty() && self.times.is_empty() && !self.is_short && (is_complete || !was_sealed)
    }
}
