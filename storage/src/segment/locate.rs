//! Finds the file range of whole batches for zero-copy fetches, using the index instead of reading every batch.

use super::index::offset::OffsetEntry;
use super::{
    batches::Span,
    cursor::{Cursor, HEADER_WINDOW, ScanError, ScannedBatch},
    reader::{Range, Reader, View, to_read_error},
};
use crate::error::ReadError;

/// Read size after an index jump: several headers of small batches, but little of a large batch.
const STEP_WINDOW: usize = 4 << 10;

/// A contiguous range of whole batches in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// The first batch starts below the requested offset and has lost records, so it may have none from there on.
    pub(crate) may_start_empty: bool,
    /// All records in the extent are below this offset, and the next batch starts at or after it.
    pub(crate) next_offset: i64,
    /// Locating the extent required a disk read, so the page cache no longer shows whether it was cached before.
    pub(crate) cold: bool,
}

/// The result of locating a range in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Located {
    Extent(Extent),
    /// The first batch reaches the upper bound or exceeds the size limit.
    Nothing,
    /// The segment has no data at or after the offset.
    Exhausted,
}

impl Reader<'_> {
    /// Locates the batches that [`Reader::read`] would return, possibly short by up to `index.interval.bytes` plus one
    /// batch. Reads only the headers of the first batch and of those near the end. The segment must have no holes.
    /// `hint` is the position of the batch that contains the range's first offset, if known.
    pub(crate) async fn locate(
        &self,
        view: &View,
        span: &Span,
        range: Range,
        hint: Option<u64>,
    ) -> Result<Located, ReadError> {
        let failed = |error| to_read_error(&view.segment, range.offset, error);
        let end_offset = span.expected.end_offset;
        let window = if hint.is_some() { 0 } else { HEADER_WINDOW };
        let mut cursor = self.open(view, span, range.offset, hint.map(|at| (at, bytes::Bytes::new())), window).await?;
        let Some(first) = cursor.next().await.map_err(failed)? else { return Ok(Located::Exhausted) };
        let fits = first.len() <= range.max_bytes as u64;
        if first.header.last_offset() >= range.upper_bound || !(fits || range.min_one_batch) {
            return Ok(Located::Nothing);
        }
        let start = first.position;
        let may_start_empty =
            first.header.base_offset < range.offset && first.header.record_count <= first.header.last_offset_delta;
        let limit = start.saturating_add(range.max_bytes as u64);
        let cold = cursor.is_cold();
        if view.end <= limit && end_offset <= range.upper_bound {
            return Ok(Located::Extent(Extent {
                start,
                end: view.end,
                may_start_empty,
                next_offset: end_offset,
                cold,
            }));
        }
        let extent = Extent { start, end: first.end(), may_start_empty, next_offset: first.header.next_offset(), cold };
        Ok(Located::Extent(self.extend(view, range, cursor, extent, limit).await?))
    }

    /// Extends an extent up to position `limit`: jumps to the last index entry before it, then adds batches one by one.
    /// `cursor` must be at the end of the extent.
    async fn extend(
        &self,
        view: &View,
        range: Range,
        mut cursor: Cursor,
        mut extent: Extent,
        limit: u64,
    ) -> Result<Extent, ReadError> {
        let mut next = None;
        if let Some((advanced, found)) = self.jump(view, &extent, limit, range.upper_bound).await? {
            (extent.end, extent.next_offset) = (found.position, found.header.base_offset);
            cursor = advanced;
            next = Some(found);
        }
        loop {
            let found = match next.take() {
                Some(found) => Ok(Some(found)),
                None => cursor.next().await,
            };
            extent.cold |= cursor.is_cold();
            let found = match found {
                Ok(Some(found)) => found,
                // The batches before the corruption can still be served.
                Ok(None) | Err(ScanError::Invalid { .. }) => return Ok(extent),
                Err(ScanError::Io(error)) => return Err(error.into()),
            };
            if found.end() > limit || found.header.last_offset() >= range.upper_bound {
                return Ok(extent);
            }
            (extent.end, extent.next_offset) = (found.end(), found.header.next_offset());
        }
    }

    /// Returns the batch of the last index entry within the limits, and a cursor positioned after it. Returns `None` if
    /// the entry is not past the extent or does not match the segment.
    async fn jump(
        &self,
        view: &View,
        extent: &Extent,
        limit: u64,
        upper: i64,
    ) -> Result<Option<(Cursor, ScannedBatch)>, ReadError> {
        let Some(entry) = self.last_entry_before(view, limit, upper).await? else { return Ok(None) };
        if u64::try_from(entry.position).is_ok_and(|position| position <= extent.end) {
            return Ok(None);
        }
        let Some(mut cursor) = self.seek_entry(view, entry, STEP_WINDOW).await? else { return Ok(None) };
        match cursor.next().await {
            Ok(Some(found)) if found.header.base_offset >= extent.next_offset => Ok(Some((cursor, found))),
            Ok(_) | Err(ScanError::Invalid { .. }) => Ok(None),
            Err(ScanError::Io(error)) => Err(error.into()),
        }
    }

    /// Returns the last index entry whose batch starts at or before position `limit` and lies entirely below offset
    /// `upper`.
    async fn last_entry_before(&self, view: &View, limit: u64, upper: i64) -> Result<Option<OffsetEntry>, ReadError> {
        let base = view.segment.base_offset;
        let before = |entry: &OffsetEntry| {
            u64::try_from(entry.position).is_ok_and(|position| position <= limit)
                && base.saturating_add(i64::from(entry.relative_offset)) < upper
        };
        let pending = view.pending_offsets.partition_point(before);
        if pending > 0 {
            return Ok(view.pending_offsets.get(pending - 1).copied());
        }
        Ok(self.offsets(view).last_where::<OffsetEntry>(before).await?.map(|(_, entry)| entry))
    }
}
