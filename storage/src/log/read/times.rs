//! Timestamp and aborted-transaction lookups, using the time index and the transaction index.

use std::{io, sync::Arc};

use crate::config::LogConfig;
use crate::error::ReadError;
use crate::log::{AbortedTxn, Log, TimestampOffset};
use crate::segment::Segment;
use crate::segment::index::txn;
use crate::segment::reader::View;

/// Bytes of a transaction index read at a time.
const TXN_CHUNK: usize = txn::ENTRY_SIZE * 1024;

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
        let matching = state.segments().filter(|segment| segment.base_offset >= first && segment.has_txns());
        matching.cloned().collect()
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
    let mut at = 0;
    loop {
        let bytes = file.read(at, TXN_CHUNK).await?;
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
        if bytes.len() < TXN_CHUNK {
            return Ok(false);
        }
        at += bytes.len() as u64;
    }
}
