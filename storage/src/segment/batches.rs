//! Reads the batches of a segment, and checks each one.

use bytes::Bytes;
use goatq_protocol::record::BATCH_HEADER_LEN;

use super::Segment;
use super::cursor::{Cursor, Expected, HEADER_WINDOW, ScanError, ScannedBatch};
use super::reader::{Range, ReadBatches, Reader, View, to_read_error};
use crate::error::ReadError;

/// A part of a segment without known holes.
#[derive(Clone, Debug)]
pub(crate) struct Span {
    /// The position and offset after the previous hole.
    pub(crate) start: Option<(u64, i64)>,
    pub(crate) expected: Expected,
}

impl Span {
    /// Returns the span that contains `offset`, or an error if that is in a hole.
    pub(crate) fn around(segment: &Segment, offset: i64, mut expected: Expected) -> Result<Span, ReadError> {
        let offset = offset.max(segment.base_offset);
        let holes = &segment.condition.lock().holes;
        let (before, after) = holes.split_at(holes.partition_point(|hole| hole.offsets.end <= offset));
        if let Some(hole) = after.first() {
            if hole.offsets.contains(&offset) {
                let reason = format!("offsets {} to {} are damaged", hole.offsets.start, hole.offsets.end - 1);
                let position = hole.positions.start;
                return Err(ReadError::Corrupt { offset, segment: segment.base_offset, position, reason });
            }
            expected.end_offset = expected.end_offset.min(hole.offsets.start);
        }
        Ok(Span { start: before.last().map(|hole| (hole.positions.end, hole.offsets.end)), expected })
    }
}

impl Reader<'_> {
    /// Returns a checking cursor before the batch that contains `offset`. With a `hint`, it rejects a batch that
    /// starts below `offset`, and the caller retries without.
    pub(crate) async fn open(
        &self,
        view: &View,
        span: &Span,
        offset: i64,
        hint: Option<(u64, Bytes)>,
        window: usize,
    ) -> Result<Cursor, ReadError> {
        let base = view.segment.base_offset;
        let mut cursor = Cursor::new(view.segment.log.get()?, base, 0, view.end, window).scheduled(self.io.cloned());
        match (hint, span.start) {
            (Some((position, bytes)), _) => {
                cursor = cursor.with_window(position, bytes);
                cursor.rewind(position, offset.max(base));
            }
            (None, Some((start, floor))) => {
                let entry = self.floor(view, offset).await.ok().flatten();
                let indexed = match entry.filter(|entry| u64::try_from(entry.position).is_ok_and(|at| at > start)) {
                    Some(entry) => self.seek_entry(view, entry, window).await?,
                    None => None,
                };
                cursor.rewind(start, floor);
                cursor = indexed.unwrap_or(cursor);
            }
            (None, None) => cursor = self.seek(view, offset, window).await?,
        }
        let mut cursor = cursor.expecting(span.expected.clone());
        cursor.skip_below(offset).await.map_err(|error| to_read_error(&view.segment, offset, error))?;
        Ok(cursor)
    }

    /// Reads the whole batches of a range. `hint`, if given, is the position of the batch that contains the range's
    /// first offset, with any bytes read ahead from there.
    pub(crate) async fn read(
        &self,
        view: &View,
        span: &Span,
        range: Range,
        hint: Option<(u64, Bytes)>,
    ) -> Result<ReadBatches, ReadError> {
        let window = range.max_bytes.saturating_add(if hint.is_some() { 0 } else { 8 << 10 }).max(HEADER_WINDOW);
        let mut cursor = self.open(view, span, range.offset, hint, window).await?;
        let mut batches = Collector::default();
        let mut exhausted = true;
        let mut has_failed = false;
        // Stop once not even a header fits, because reading it might fetch a whole window from disk.
        while batches.is_empty() || batches.len + BATCH_HEADER_LEN as u64 <= range.max_bytes as u64 {
            let found = match cursor.next().await {
                Ok(Some(found)) => found,
                Ok(None) => break,
                // The batches before the corruption can still be served.
                Err(ScanError::Invalid { .. }) if !batches.is_empty() => {
                    has_failed = true;
                    break;
                }
                Err(error) => return Err(to_read_error(&view.segment, range.offset, error)),
            };
            exhausted = false;
            let fits =
                batches.len + found.len() <= range.max_bytes as u64 || (batches.is_empty() && range.min_one_batch);
            if found.header.last_offset() >= range.upper_bound || !fits {
                batches.next_len = Some(found.len());
                batches.next_base_offset = Some(found.header.base_offset);
                break;
            }
            if found.header.record_count == 0 {
                view.segment.condition.lock().on_empty_batch(found.position);
            }
            match cursor.load(&found).await {
                Ok(bytes) => batches.push(&cursor, &found, bytes),
                Err(ScanError::Invalid { .. }) if !batches.is_empty() => {
                    has_failed = true;
                    break;
                }
                Err(error) => return Err(to_read_error(&view.segment, range.offset, error)),
            }
        }
        if let Some((_, end)) = batches.next {
            let mut condition = view.segment.condition.lock();
            // The read went on past its last batch, and may have stopped at a corrupt one.
            if cursor.is_cold() || has_failed {
                condition.on_loaded_unchecked(end..view.end.min(end.saturating_add(window as u64)));
            }
            condition.on_verified(end - batches.len..end);
        }
        Ok(batches.finish(exhausted))
    }
}

/// Merges adjacent batches from the same read into one slice.
#[derive(Default)]
struct Collector {
    chunks: Vec<Bytes>,
    len: u64,
    next: Option<(i64, u64)>,
    next_len: Option<u64>,
    next_base_offset: Option<i64>,
    /// Start position, end position and data of the batches not yet in `chunks`.
    run: Option<(u64, u64, Bytes)>,
}

impl Collector {
    fn is_empty(&self) -> bool {
        self.next.is_none()
    }

    fn push(&mut self, cursor: &Cursor, found: &ScannedBatch, bytes: Bytes) {
        self.len += found.len();
        self.next = Some((found.header.next_offset(), found.end()));
        self.run = match self.run.take() {
            Some((start, end, slice)) if end == found.position => match cursor.in_window(start, found.end()) {
                Some(longer) => Some((start, found.end(), longer)),
                None => {
                    self.chunks.push(slice);
                    Some((found.position, found.end(), bytes))
                }
            },
            _ => Some((found.position, found.end(), bytes)),
        };
    }

    fn finish(mut self, exhausted: bool) -> ReadBatches {
        self.chunks.extend(self.run.map(|(_, _, slice)| slice));
        ReadBatches {
            chunks: self.chunks,
            next: self.next,
            next_len: self.next_len,
            next_base_offset: self.next_base_offset,
            exhausted,
        }
    }
}
