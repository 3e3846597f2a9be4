//! Runs a planned read on a log's segment files.

use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::batches::Batches;
use crate::cache::ahead::{MIN_READ_BYTES, NextRead};
use crate::cache::direct_reads::MAX_READ_BYTES;
use crate::error::ReadError;
use crate::io::is_lost;
use crate::io::scheduler::ScheduledIo;
use crate::log::{FileRange, Log, LogSlice};
use crate::segment::Segment;
use crate::segment::batches::Span;
use crate::segment::cursor::{Expected, HEADER_WINDOW};
use crate::segment::locate::{Extent, Located};
use crate::segment::reader::{Range, ReadBatches, Reader, View};

/// Number of sequential readers per log whose positions are cached.
const MAX_HINTS: usize = 16;

/// A reader's next position.
#[derive(Clone, Copy, Debug)]
struct Hint {
    offset: i64,
    /// The content ID of the segment file.
    content_id: u64,
    /// The byte position in that file.
    position: u64,
}

impl Hint {
    fn is_at(&self, offset: i64, content_id: u64) -> bool {
        self.offset == offset && self.content_id == content_id
    }
}

#[derive(Debug, Default)]
struct HintSlots {
    /// The index of the slot filled last.
    last_filled: usize,
    slots: [Option<Hint>; MAX_HINTS],
}

/// The next positions of sequential readers.
#[derive(Debug, Default)]
pub(in crate::log) struct Hints {
    entries: Mutex<HintSlots>,
}

impl Hints {
    fn find(&self, offset: i64, content_id: u64) -> Option<u64> {
        let entries = self.entries.lock();
        let found = entries.slots.iter().flatten().find(|hint| hint.is_at(offset, content_id));
        found.map(|hint| hint.position)
    }

    /// Returns the positions of the readers of one segment file.
    fn positions(&self, content_id: u64) -> Vec<u64> {
        let entries = self.entries.lock();
        entries.slots.iter().flatten().filter(|hint| hint.content_id == content_id).map(|hint| hint.position).collect()
    }

    /// Stores the next position of the reader that was at offset `from`, replacing its previous hint.
    fn remember(&self, from: i64, hint: Hint) {
        let mut entries = self.entries.lock();
        let HintSlots { last_filled, slots } = &mut *entries;
        let slot = slots.iter().position(|slot| slot.is_some_and(|previous| previous.is_at(from, hint.content_id)));
        let slot = slot.unwrap_or_else(|| {
            *last_filled = (*last_filled + 1) % MAX_HINTS;
            *last_filled
        });
        slots[slot] = Some(hint);
    }
}

/// A segment as it was when a read was planned.
#[derive(Debug)]
pub(in crate::log) struct ReadTarget {
    pub(in crate::log) segment: Arc<Segment>,
    /// Set for the active segment.
    pub(in crate::log) view: Option<View>,
    pub(in crate::log) expected: Expected,
    pub(in crate::log) truncated_at: u64,
}

/// A planned segment read that has not run yet.
#[derive(Debug)]
pub(in crate::log) struct PendingRead {
    pub(in crate::log) log: Arc<Log>,
    pub(in crate::log) range: Range,
    pub(in crate::log) target: ReadTarget,
    pub(in crate::log) io: Option<ScheduledIo>,
}

/// Where a segment has the batches of a read.
pub(super) enum Location {
    /// In the page cache, below an offset.
    Cached(FileRange, i64),
    Cold(Box<PendingRead>),
    /// No batch is within the bounds.
    Nowhere,
}

impl PendingRead {
    /// Reads one window after the other, within one segment.
    pub(super) async fn load(mut self: Box<Self>) -> Result<Batches, ReadError> {
        let deadline = self.now().map(|now| now + LogSlice::DISK_WAIT);
        let window_bytes = self.range.max_bytes;
        let mut replanned = false;
        let mut read = loop {
            self.follow_truncations().await?;
            match self.read(window_bytes).await {
                Ok(read) if !read.exhausted => break read,
                Ok(_) if !self.advance_segment() => return Ok(self.gap_until(self.range.upper_bound)),
                Ok(_) => {}
                Err(error) if self.span().is_err() => return Err(error),
                Err(error) => self.replan(error, &mut replanned)?,
            }
        };
        if read.next.is_none() {
            return Ok(self.gap_until(read.next_base_offset.unwrap_or(self.range.offset)));
        }
        let mut chunks = Vec::new();
        while let Some((offset, _)) = read.next {
            let len: usize = read.chunks.iter().map(Bytes::len).sum();
            self.log.resources.reads.loaded.fetch_add(len as u64, Ordering::Relaxed);
            chunks.append(&mut read.chunks);
            let max_bytes = self.range.max_bytes.saturating_sub(len);
            self.range = Range { offset, max_bytes, min_one_batch: false, ..self.range };
            let has_room = max_bytes >= MIN_READ_BYTES && read.next_len.is_none_or(|next| next <= max_bytes as u64);
            if !has_room
                || self.now() > deadline
                || offset >= self.range.upper_bound.min(self.target.expected.end_offset)
            {
                break;
            }
            // The reader's next fetch begins at the error, and reports it.
            read = self.read(window_bytes).await.unwrap_or_default();
        }
        Ok(Batches::new(chunks, self.range.offset))
    }

    /// Returns the result of a read that has found no record below `end`.
    fn gap_until(&self, end: i64) -> Batches {
        Batches::new(Vec::new(), end.min(self.range.upper_bound).max(self.range.offset))
    }

    pub(super) async fn locate(mut self: Box<Self>, loads_empty_batches: bool) -> Result<Location, ReadError> {
        let mut replanned = false;
        // Skip the lookup for read-ahead data, since it would pull blocks into the page cache one by one.
        if let Some(first) = self.first_read_ahead_len() {
            self.range.max_bytes = self.range.max_bytes.max(first);
            return Ok(Location::Cold(self));
        }
        loop {
            self.follow_truncations().await?;
            let content_id = self.target.segment.log.content_id();
            let span = self.span()?;
            if !self.target.segment.condition.lock().is_sound() {
                self.range.max_bytes = self.range.max_bytes.min(MAX_READ_BYTES);
                return Ok(Location::Cold(self));
            }
            match self.find_extent(&span).await {
                Ok(Located::Extent(extent)) => {
                    let range = FileRange::new(self.target.segment.log.get()?, extent.start, extent.end - extent.start);
                    let cold = !self.is_trusted(&extent)?
                        || (loads_empty_batches && self.may_have_empty_batch(&extent))
                        || self.log.resources.ahead.has(content_id, extent.start)
                        || !range.is_cached();
                    if cold || !self.target.segment.expose(content_id, extent.end) {
                        self.range.max_bytes = usize::try_from(range.len()).unwrap_or(usize::MAX);
                        self.remember(self.range.offset, extent.start);
                        return Ok(Location::Cold(self));
                    }
                    self.log.resources.reads.cached.fetch_add(range.len(), Ordering::Relaxed);
                    self.remember(extent.next_offset, extent.end);
                    return Ok(Location::Cached(range, extent.next_offset));
                }
                Ok(Located::Nothing) => return Ok(Location::Nowhere),
                Ok(Located::Exhausted) if !self.advance_segment() => return Ok(Location::Nowhere),
                Ok(Located::Exhausted) => {}
                Err(error) => self.replan(error, &mut replanned)?,
            }
        }
    }

    fn now(&self) -> Option<Duration> {
        self.io.as_ref()?.scheduler.now()
    }

    fn span(&self) -> Result<Span, ReadError> {
        Span::around(&self.target.segment, self.range.offset, self.target.expected.clone())
    }

    /// Returns whether an extent may be sent without a check.
    fn is_trusted(&self, extent: &Extent) -> io::Result<bool> {
        let segment = &self.target.segment;
        let file = segment.log.get()?;
        let is_sealed = self.target.view.is_none();
        let is_unchanged = !segment.check_foreign_write(file.as_ref(), is_sealed)? && file.len()? >= extent.end;
        let mut condition = segment.condition.lock();
        if extent.cold {
            condition.on_loaded_unchecked(extent.start..segment.size().min(extent.end + HEADER_WINDOW as u64));
        }
        Ok(is_unchanged && condition.is_trusted(extent.start..extent.end))
    }

    fn may_have_empty_batch(&self, extent: &Extent) -> bool {
        extent.may_start_empty || self.target.segment.condition.lock().may_have_empty_batch(extent.start..extent.end)
    }

    /// Returns the size of the range's first batch, if it has been read ahead and the size limit admits it.
    fn first_read_ahead_len(&self) -> Option<usize> {
        let content_id = self.target.segment.log.content_id();
        let position = self.log.hints.find(self.range.offset, content_id)?;
        let first = usize::try_from(self.log.resources.ahead.first_batch_len(content_id, position)?).ok()?;
        (first <= self.range.max_bytes || self.range.min_one_batch).then_some(first)
    }

    /// Replans the read after a truncation, whose changes it would take for corruption.
    async fn follow_truncations(&mut self) -> Result<(), ReadError> {
        while self.log.wait_for_truncation().await != self.target.truncated_at {
            self.target = self.log.clone().plan_disk_read(self.range)?.target;
        }
        Ok(())
    }

    /// Moves to the next segment. Returns false if there is none.
    fn advance_segment(&mut self) -> bool {
        let next = self.log.next_read_target(&self.target.segment, self.range.offset);
        next.map(|target| self.target = target).is_some()
    }

    /// Replans the read, once, if it failed because the segment has been compacted or deleted and its files removed.
    /// Reports damage.
    fn replan(&mut self, error: ReadError, replanned: &mut bool) -> Result<(), ReadError> {
        match &error {
            ReadError::Io(cause) if cause.kind() == io::ErrorKind::NotFound && !*replanned => {
                *replanned = true;
                self.target = self.log.clone().plan_disk_read(self.range)?.target;
                Ok(())
            }
            _ => {
                self.report(&error);
                Err(error)
            }
        }
    }

    /// Has the segment checked if `error` may mean that it is damaged.
    fn report(&self, error: &ReadError) {
        if !matches!(error, ReadError::Io(cause) if !is_lost(cause)) {
            self.log.suspect_segment(&self.target.segment);
        }
    }

    async fn view(&self, reader: &Reader<'_>) -> Result<View, ReadError> {
        match &self.target.view {
            Some(view) => Ok(view.clone()),
            None => reader.view(&self.target.segment).await,
        }
    }

    /// Returns the cached position of the batch that contains the range's first offset, if any.
    fn hint(&self, view: &View) -> Option<u64> {
        let hint = self.log.hints.find(self.range.offset, self.target.segment.log.content_id());
        hint.filter(|position| *position <= view.end)
    }

    fn remember(&self, next_offset: i64, position: u64) {
        let content_id = self.target.segment.log.content_id();
        self.log.hints.remember(self.range.offset, Hint { offset: next_offset, content_id, position });
    }

    async fn find_extent(&self, span: &Span) -> Result<Located, ReadError> {
        let config = self.log.config();
        let reader = self.log.resources.reader(&config);
        let view = self.view(&reader).await?;
        let hint = self.hint(&view);
        // These small reads would trigger megabytes of kernel read-ahead, which would delay writes.
        self.target.segment.log.get()?.no_read_ahead();
        match reader.locate(&view, span, self.range, hint).await {
            Err(ReadError::Corrupt { .. }) if hint.is_some() => reader.locate(&view, span, self.range, None).await,
            other => other,
        }
    }

    /// Reads the batches of one window, for a reader that takes `max_bytes` at a time.
    async fn read(&self, max_bytes: usize) -> Result<ReadBatches, ReadError> {
        let span = &self.span()?;
        let config = self.log.config();
        let reader = Reader { io: self.io.as_ref(), ..self.log.resources.reader(&config) };
        let view = self.view(&reader).await?;
        let hint = self.hint(&view);
        let content_id = self.target.segment.log.content_id();
        let ahead = &self.log.resources.ahead;
        let file = self.target.segment.log.get()?;
        let passed = &self.target.segment.direct_read_end;
        let end = view.end;
        let next = |position, first| NextRead {
            file: file.clone(),
            content_id,
            position,
            first_batch_len: first,
            end,
            max_bytes,
            direct_read_end: passed,
            io: self.io.as_ref(),
        };
        let mut range = self.range;
        let mut prepared = None;
        if self.io.is_some() {
            range.max_bytes = range.max_bytes.min(MAX_READ_BYTES);
        }
        if let Some(position) = hint {
            let bytes = match ahead.read(&next(position, None)) {
                Some(prefetch) => {
                    // Anything beyond the read-ahead buffer would need a separate disk read.
                    range.max_bytes = range.max_bytes.min(prefetch.len);
                    prefetch.bytes().await
                }
                None => Bytes::new(),
            };
            prepared = Some((position, bytes));
        }
        let window_len = prepared.as_ref().map_or(0, |(_, bytes)| bytes.len());
        let mut read = match reader.read(&view, span, range, prepared).await {
            Err(ReadError::Corrupt { .. }) if hint.is_some() => reader.read(&view, span, self.range, None).await?,
            // The batch is larger than the read-ahead buffer.
            Ok(read) if read.next.is_none() && !read.exhausted && range.max_bytes < self.range.max_bytes => {
                reader.read(&view, span, self.range, None).await?
            }
            other => other?,
        };
        // A response is charged for its records, so a few must not keep a whole window in memory.
        if (1..window_len / 2).contains(&read.chunks.iter().map(Bytes::len).sum()) {
            read.chunks = vec![read.chunks.concat().into()];
        }
        if let Some((offset, position)) = read.next {
            self.remember(offset, position);
            if hint.is_some() {
                ahead.release(content_id, &self.log.hints.positions(content_id));
                ahead.start(&next(position, read.next_len));
            }
        }
        Ok(read)
    }
}
