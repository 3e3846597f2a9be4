//! Timestamp and aborted-transaction lookups, using the time index and the transaction index.

use std::{io, sync::Arc};

use crate::config::LogConfig;
use crate::error::ReadError;
use crate::io::DiskFile;
use crate::log::{AbortedTxn, Log, TimestampOffset};
use crate::segment::Segment;
use crate::segment::index::txn;
use crate::segment::reader::View;

/// Bytes of the first read of a transaction index. Each further read is twice as long, up to [`MAX_TXN_CHUNK`].
const TXN_CHUNK: usize = txn::ENTRY_SIZE * 128;
const MAX_TXN_CHUNK: usize = 8 * TXN_CHUNK;

/// A segment, with its view if it is still being written.
type SegmentWithView = (Arc<Segment>, Option<View>);

impl Log {
    /// Returns the first record whose timestamp is at or after `timestamp`.
    pub async fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, ReadError> {
        self.wait_until_written().await?;
        let (segments, start, config) = self.segments_by_age();
        let reader = self.reader(&config);
        for segment in segments {
            let mut view = self.view_of(segment, &config).await?;
            reader.include_unindexed(&mut view, timestamp).await?;
            if view.summary.max_timestamp < timestamp {
                continue;
            }
            if let Some(found) = reader.find_time(&view, timestamp, start).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the first record with the maximum timestamp (KIP-734).
    pub async fn max_timestamp_offset(&self) -> Result<Option<TimestampOffset>, ReadError> {
        self.wait_until_written().await?;
        let (segments, start, config) = self.segments_by_age();
        let reader = self.reader(&config);
        let mut views: Vec<View> = Vec::with_capacity(segments.len());
        for segment in segments {
            views.push(self.view_of(segment, &config).await?);
        }
        let mut largest = -1;
        for view in views.iter_mut().rev() {
            reader.include_unindexed(view, largest).await?;
            largest = largest.max(view.summary.max_timestamp);
        }
        // The sort is stable, so the oldest segment wins a tie.
        views.sort_by_key(|view| std::cmp::Reverse(view.summary.max_timestamp));
        let mut newest: Option<TimestampOffset> = None;
        for view in views.iter().filter(|view| view.end > 0 && view.summary.max_timestamp >= 0) {
            if newest.is_some_and(|newest| newest.timestamp >= view.summary.max_timestamp) {
                break;
            }
            let found = reader.find_newest(view, start).await?;
            newest = match (newest, found) {
                (Some(newest), Some(found)) if found.timestamp <= newest.timestamp => Some(newest),
                (newest, found) => found.or(newest),
            };
        }
        Ok(newest)
    }

    /// Returns all segments, oldest first, with views of those still being written.
    fn segments_by_age(&self) -> (Vec<SegmentWithView>, i64, Arc<LogConfig>) {
        let state = self.state.lock();
        let segments = state.segments().map(|segment| (segment.clone(), state.active_view(segment))).collect();
        (segments, state.start, state.config.clone())
    }

    async fn view_of(&self, segment: SegmentWithView, config: &LogConfig) -> Result<View, ReadError> {
        match segment {
            (_, Some(view)) => Ok(view),
            (segment, None) => self.reader(config).view(&segment).await,
        }
    }

    /// Returns the segments that have a transaction index, starting with the one that contains `from`.
    pub(in crate::log) fn segments_with_txns(&self, from: i64) -> Vec<Arc<Segment>> {
        let state = self.state.lock();
        let first = state.segment_at(from).base_offset;
        let later = state.sealed.range(first..).map(|(_, segment)| segment).chain([&state.writer.segment]);
        later.filter(|segment| segment.has_txns()).cloned().collect()
    }

    /// Returns the aborted transactions that overlap the fetched range `from..upper`.
    pub async fn aborted_transactions(&self, from: i64, upper: i64) -> Result<Vec<AbortedTxn>, ReadError> {
        let mut found = Vec::new();
        for segment in self.segments_with_txns(from) {
            if read_txns(&segment, from, upper, &mut found).await? {
                break;
            }
        }
        Ok(found)
    }
}

/// Collects the matching entries of a segment's transaction index. Returns true if no later segment can hold a
/// transaction that starts before `upper`.
pub(in crate::log) async fn read_txns(
    segment: &Segment,
    from: i64,
    upper: i64,
    found: &mut Vec<AbortedTxn>,
) -> Result<bool, ReadError> {
    let file = match segment.txn_index.get() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        other => other?,
    };
    let mut at = if from > segment.base_offset { seek_txns(file.as_ref(), from).await? } else { 0 };
    let mut chunk = TXN_CHUNK;
    loop {
        let bytes = file.read(at, chunk).await?;
        for entry in bytes.chunks_exact(txn::ENTRY_SIZE) {
            // Nothing after a corrupt entry can be trusted; recovery has rebuilt the rest.
            let Some(aborted) = txn::decode(entry) else { return Ok(false) };
            if txn::overlaps(&aborted, from, upper) {
                found.push(aborted);
            }
            if aborted.last_stable_offset >= upper {
                return Ok(true);
            }
        }
        if bytes.len() < chunk {
            return Ok(false);
        }
        at += bytes.len() as u64;
        chunk = (2 * chunk).min(MAX_TXN_CHUNK);
    }
}

/// Returns a position in a transaction index shortly before the first entry whose marker is at or after `from`.
async fn seek_txns(file: &dyn DiskFile, from: i64) -> io::Result<u64> {
    const ENTRY: u64 = txn::ENTRY_SIZE as u64;
    const NEAR: u64 = TXN_CHUNK as u64 / ENTRY / 2;
    let (mut low, mut high) = (0, file.len()? / ENTRY);
    // Most readers are at the log's end.
    let mut probe = high.saturating_sub(NEAR);
    while high - low > NEAR {
        match txn::decode(&file.read(probe * ENTRY, txn::ENTRY_SIZE).await?) {
            Some(aborted) if aborted.last_offset < from => low = probe + 1,
            _ => high = probe,
        }
        probe = low.midpoint(high);
    }
    Ok(low * ENTRY)
}
