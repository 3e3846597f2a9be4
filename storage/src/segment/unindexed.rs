//! Finds the record timestamps that batch headers, and therefore the time index, omit.
//!
//! Sarama up to 1.45.0 leaves `max_timestamp` at -1. The leader corrects that, but earlier versions stored compressed
//! batches as they came, and such batches still arrive by replication. Their timestamps are read from the records on
//! demand and kept in memory, so the files stay the same for every version.

use std::{future::poll_fn, task::Poll};

use goatq_protocol::record::{Batch, BatchHeader, Compression, Limits, NO_TIMESTAMP, TimestampType};

use super::{
    cursor::{Cursor, HEADER_WINDOW, ScanError, ScannedBatch},
    reader::{Reader, View},
};
use crate::error::ReadError;

/// Bytes of a segment per [`Entry`], which bounds a segment to 2,048 entries.
const ENTRY_INTERVAL: u64 = 1 << 20;

/// How far a lookup expects a producer's clock to be ahead of the broker's.
const CLOCK_SKEW_MS: i64 = 60_000;

/// Returns whether the header's `max_timestamp` is unset or below the first timestamp, in a batch whose records may
/// never have been validated.
pub(super) fn is_understated(header: &BatchHeader) -> bool {
    (header.max_timestamp < 0 || header.max_timestamp < header_timestamp(header))
        && header.record_count > 0
        && header.compression() != Ok(Compression::None)
}

/// Returns the largest record timestamp that the header shows.
pub(crate) fn header_timestamp(header: &BatchHeader) -> i64 {
    let base_is_a_timestamp = header.timestamp_type() == TimestampType::CreateTime && !header.has_delete_horizon();
    if base_is_a_timestamp { header.max_timestamp.max(header.base_timestamp) } else { header.max_timestamp }
}

/// The largest timestamp of the understated batches in one interval, and the first batch that raised the maximum.
#[derive(Clone, Copy, Debug)]
struct Entry {
    interval: u64,
    offset: i64,
    timestamp: i64,
}

/// What is known about the understated batches of a segment.
#[derive(Debug, Default)]
pub(crate) struct UnindexedTimes {
    /// `entries` covers every batch before this position.
    scanned: u64,
    /// End of the last batch that is known to be understated.
    understated_end: u64,
    /// The batches after the last offset index entry were checked.
    probed: bool,
    /// An understated batch could not be decompressed.
    unreadable: bool,
    /// In ascending order of offset and timestamp.
    entries: Vec<Entry>,
}

impl UnindexedTimes {
    /// Notes a batch header. A segment that this process wrote without understated batches never needs a scan.
    pub(super) fn observe(&mut self, position: u64, header: &BatchHeader) {
        let end = position + header.size() as u64;
        if is_understated(header) {
            self.understated_end = self.understated_end.max(end);
        } else if self.scanned == position {
            self.scanned = end;
        }
    }

    /// Returns an offset at or before the first scanned record whose timestamp is at least `timestamp`.
    pub(super) fn search_start(&self, timestamp: i64) -> Option<i64> {
        self.entries.iter().find(|entry| entry.timestamp >= timestamp).map(|entry| entry.offset)
    }

    fn max_timestamp(&self) -> i64 {
        self.entries.last().map_or(NO_TIMESTAMP, |entry| entry.timestamp)
    }

    /// Adds a scanned batch. Concurrent scans may add the same batch twice.
    fn add(&mut self, found: &ScannedBatch, timestamp: Option<i64>) {
        self.scanned = self.scanned.max(found.end());
        self.unreadable |= timestamp.is_none();
        let Some(timestamp) = timestamp.filter(|timestamp| *timestamp > self.max_timestamp()) else { return };
        let interval = found.position / ENTRY_INTERVAL;
        match self.entries.last_mut() {
            Some(last) if last.interval == interval => last.timestamp = timestamp,
            _ => self.entries.push(Entry { interval, offset: found.header.base_offset, timestamp }),
        }
    }
}

impl Reader<'_> {
    /// Returns whether a segment is older than `cutoff_ms`: by its largest record timestamp or, if it has none, by its
    /// last append. A segment that was appended to since the cutoff counts as older only after a full scan.
    pub(crate) async fn is_older(&self, view: &View, cutoff_ms: i64, now_ms: i64) -> Result<bool, ReadError> {
        let segment = &view.segment;
        if view.summary.max_timestamp >= cutoff_ms.max(0) && !view.summary.has_unknown_times() {
            return Ok(false);
        }
        match segment.modified_ms()? {
            Some(modified_ms) if modified_ms < cutoff_ms => return Ok(true),
            Some(_) => {}
            None => segment.touch(now_ms),
        }
        self.scan(view).await?;
        let times = segment.unindexed.lock();
        let complete = !times.unreadable && times.scanned >= times.understated_end.max(view.end);
        Ok(complete && (0..cutoff_ms).contains(&view.summary.max_timestamp.max(times.max_timestamp())))
    }

    /// Raises the view's largest timestamp by the understated batches, for a lookup of records from `timestamp` on.
    ///
    /// A lookup cannot afford to scan every segment. It scans one only if it was appended to after `timestamp` and has
    /// a known understated batch or ends with one. Otherwise a later batch has a timestamp in its header, which is
    /// enough for records in time order.
    pub(crate) async fn include_unindexed(&self, view: &mut View, timestamp: i64) -> Result<(), ReadError> {
        let segment = view.segment.clone();
        let unscanned = segment.unindexed.lock().scanned < view.end;
        if unscanned
            && segment.modified_ms()?.is_none_or(|modified_ms| modified_ms >= timestamp.saturating_sub(CLOCK_SKEW_MS))
            && self.probe_tail(view).await?
        {
            self.scan(view).await?;
        }
        view.summary.max_timestamp = view.summary.max_timestamp.max(segment.unindexed.lock().max_timestamp());
        Ok(())
    }

    /// Checks the last batches of a segment once. Returns whether a known understated batch is still unscanned.
    async fn probe_tail(&self, view: &View) -> Result<bool, ReadError> {
        let times = &view.segment.unindexed;
        // The writer has observed the last batches of the active segment.
        if view.sealed && !times.lock().probed {
            let content_id = view.segment.log.content_id();
            let mut cursor = self.seek(view, i64::MAX, HEADER_WINDOW).await?;
            while let Some(found) = next_batch(&mut cursor).await? {
                update(view, content_id, |times| times.observe(found.position, &found.header));
            }
            update(view, content_id, |times| times.probed = true);
        }
        let times = times.lock();
        Ok(times.understated_end > times.scanned)
    }

    /// Reads the headers that are not scanned yet, and the records of the understated batches among them.
    async fn scan(&self, view: &View) -> Result<(), ReadError> {
        let segment = &view.segment;
        let content_id = segment.log.content_id();
        let (from, end) = (segment.unindexed.lock().scanned, view.end.min(segment.size()));
        if from >= end {
            return Ok(());
        }
        let mut cursor = Cursor::new(segment.log.get()?, segment.base_offset, from, end, HEADER_WINDOW);
        while let Some(found) = next_batch(&mut cursor).await? {
            // The time index has lost its last entries if a batch is newer.
            let is_unindexed = found.header.max_timestamp > view.summary.max_timestamp;
            let mut timestamp = Some(if is_unindexed { found.header.max_timestamp } else { NO_TIMESTAMP });
            if is_understated(&found.header) {
                timestamp = match cursor.load(&found).await {
                    Ok(bytes) => Batch::parse(bytes).ok().and_then(|batch| self.max_record_timestamp(&batch)),
                    Err(ScanError::Invalid { .. }) => None,
                    Err(ScanError::Io(error)) => return Err(error.into()),
                };
            }
            update(view, content_id, |times| times.add(&found, timestamp));
            yield_now().await;
        }
        update(view, content_id, |times| times.scanned = times.scanned.max(end));
        Ok(())
    }

    fn max_record_timestamp(&self, batch: &Batch) -> Option<i64> {
        let mut max = NO_TIMESTAMP;
        let limits = Limits { max_decompressed_bytes: self.max_decompressed };
        batch.scan_records(limits, |record| max = max.max(record.timestamp)).ok()?;
        Some(max)
    }
}

/// Applies a finding unless the segment was truncated since `content_id` was read.
fn update(view: &View, content_id: u64, change: impl FnOnce(&mut UnindexedTimes)) {
    let mut times = view.segment.unindexed.lock();
    if view.segment.log.content_id() == content_id {
        change(&mut times);
    }
}

/// Returns the next batch, skipping corrupt bytes. Fetches report those.
async fn next_batch(cursor: &mut Cursor) -> Result<Option<ScannedBatch>, ReadError> {
    loop {
        match cursor.next().await {
            Ok(found) => return Ok(found),
            Err(ScanError::Io(error)) => return Err(error.into()),
            Err(ScanError::Invalid { .. }) => {
                if !cursor.resync().await? {
                    return Ok(None);
                }
            }
        }
    }
}

/// Lets the thread's other tasks run, on any executor. Reads from the page cache never do.
pub(crate) async fn yield_now() {
    let mut yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
