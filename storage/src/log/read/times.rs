//! Timestamp lookups, using the time index.

use std::sync::{Arc, atomic::Ordering};

use crate::config::LogConfig;
use crate::error::ReadError;
use crate::io::is_lost;
use crate::log::{Log, TimestampOffset, ViewError};
use crate::segment::Segment;
use crate::segment::batches::Span;
use crate::segment::cursor::{Expected, HEADER_WINDOW, ScanError};
use crate::segment::reader::{View, to_read_error};

/// A segment as it was when a lookup began.
struct Candidate {
    segment: Arc<Segment>,
    /// Set if the segment is still being written.
    view: Option<View>,
    expected: Expected,
}

impl Log {
    /// Returns the first record whose timestamp is at or after `timestamp`. Fails if that may be a corrupt or
    /// missing one.
    pub async fn offset_for_timestamp(&self, timestamp: i64) -> Result<Option<TimestampOffset>, ReadError> {
        self.on_one_view(|| self.find_time(timestamp)).await
    }

    /// Repeats a lookup until no change of the log has affected it.
    async fn on_one_view<F>(&self, lookup: impl Fn() -> F) -> F::Output
    where
        F: Future<Output = Result<Option<TimestampOffset>, ReadError>>,
    {
        loop {
            let before = self.version();
            let result = lookup().await;
            let offset = if let Ok(Some(found)) = &result { found.offset } else { i64::MAX };
            match self.confirm(before, offset, result) {
                Ok(found) => return Ok(found),
                Err(ViewError::LogChanged) => {}
                Err(ViewError::Failed(error)) => {
                    self.on_lookup_error(&error);
                    return Err(error);
                }
            }
        }
    }

    async fn find_time(&self, timestamp: i64) -> Result<Option<TimestampOffset>, ReadError> {
        self.wait_until_written().await?;
        let (segments, start, config) = self.segments_by_age();
        let reader = self.resources.reader(&config);
        for segment in segments {
            let (mut view, span) = self.view_of(segment, start, &config).await?;
            reader.include_unindexed(&mut view, timestamp).await?;
            if view.summary.max_timestamp < timestamp {
                continue;
            }
            if let Some(found) = reader.find_time(&view, &span, timestamp, start).await? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the first record with the maximum timestamp (KIP-734).
    pub async fn max_timestamp_offset(&self) -> Result<Option<TimestampOffset>, ReadError> {
        self.on_one_view(|| self.find_newest()).await
    }

    async fn find_newest(&self) -> Result<Option<TimestampOffset>, ReadError> {
        self.wait_until_written().await?;
        let (segments, start, config) = self.segments_by_age();
        let reader = self.resources.reader(&config);
        let mut views = Vec::with_capacity(segments.len());
        for segment in segments {
            views.push(self.view_of(segment, start, &config).await?);
        }
        let mut largest = -1;
        for (view, _) in views.iter_mut().rev() {
            reader.include_unindexed(view, largest).await?;
            largest = largest.max(view.summary.max_timestamp);
        }
        // The sort is stable, so the oldest segment wins a tie.
        views.sort_by_key(|(view, _)| std::cmp::Reverse(view.summary.max_timestamp));
        let mut newest: Option<TimestampOffset> = None;
        for (view, span) in views.iter().filter(|(view, _)| view.summary.max_timestamp >= 0) {
            if newest.is_some_and(|newest| newest.timestamp >= view.summary.max_timestamp) {
                break;
            }
            let found = reader.find_newest(view, span, start).await?;
            newest = match (newest, found) {
                (Some(newest), Some(found)) if found.timestamp <= newest.timestamp => Some(newest),
                (newest, found) => found.or(newest),
            };
        }
        Ok(newest)
    }

    /// Has a segment inspected in which a lookup met corruption.
    pub(in crate::log) fn on_lookup_error(&self, error: &ReadError) {
        if let ReadError::Corrupt { segment, .. } = error {
            self.suspect(*segment);
        }
    }

    /// Returns the segments with readable records, oldest first.
    fn segments_by_age(&self) -> (Vec<Candidate>, i64, Arc<LogConfig>) {
        let state = self.state.lock();
        let candidates = state.segments().map(|segment| Candidate {
            segment: segment.clone(),
            view: state.active_view(segment),
            expected: state.expected(segment),
        });
        let has_records = |it: &Candidate| it.expected.end_offset > state.start.max(it.segment.base_offset);
        (candidates.filter(has_records).collect(), state.start, state.config.clone())
    }

    /// Returns a view whose maximum timestamp also covers missing records, and the span from the log start on.
    async fn view_of(&self, candidate: Candidate, start: i64, config: &LogConfig) -> Result<(View, Span), ReadError> {
        let Candidate { segment, view, expected } = candidate;
        let end = expected.end_offset;
        let after_hole = Span::around(&segment, start, expected.clone()).ok().and_then(|span| span.start);
        let span = Span { start: after_hole, expected };
        if let Some(view) = view {
            return Ok((view, span));
        }
        let reader = self.resources.reader(config);
        let mut view = reader.view(&segment).await.map_err(|error| match error {
            ReadError::Io(error) if is_lost(&error) && self.state.lock().contains(&segment) => {
                to_read_error(&segment, start, ScanError::Invalid { position: 0, reason: error.to_string() })
            }
            error => error,
        })?;
        if segment.checked_end.load(Ordering::Relaxed) != end {
            let read_to_end = async {
                let mut cursor = reader.open(&view, &span, end - 1, None, HEADER_WINDOW).await?;
                while cursor.next().await.map_err(|error| to_read_error(&segment, end - 1, error))?.is_some() {}
                Ok(())
            };
            match read_to_end.await {
                Ok(()) => segment.checked_end.store(end, Ordering::Relaxed),
                Err(ReadError::Corrupt { .. }) => view.summary.max_timestamp = i64::MAX,
                Err(error) => return Err(error),
            }
        }
        Ok((view, span))
    }
}
