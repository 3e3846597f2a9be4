//! Timestamp lookups, using the time index.

use std::sync::Arc;

use crate::config::LogConfig;
use crate::error::ReadError;
use crate::log::{Log, TimestampOffset};
use crate::segment::Segment;
use crate::segment::reader::View;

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
}
