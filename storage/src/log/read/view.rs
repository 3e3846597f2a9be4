//! Tells a reader whether the log has changed under it.
//!
//! A read takes several steps without the log's lock. It notes the log's [`Version`] before the first, and compares it
//! after the last:
//!
//! | Meanwhile | What no longer holds |
//! |---|---|
//! | The log is truncated, moved or deleted | Every result |
//! | Retention deletes segments | Results for their offsets, and errors |
//! | Compaction or a repair replaces segments | Aborted transactions, and errors |
//!
//! Appends change nothing that has been read.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::batches::Batches;
use crate::cache::files::abandoned;
use crate::error::ReadError;
use crate::io::scheduler::IoClass;
use crate::log::Log;
use crate::log::state::State;
use crate::types::AbortedTxn;

/// Why a read has no result.
#[derive(Debug, thiserror::Error)]
pub enum ViewError {
    /// Nothing is known about the offsets. The reader starts again, with the partition's current log.
    #[error("the log changed during the read")]
    LogChanged,
    /// The read failed on a log that did not change.
    #[error(transparent)]
    Failed(#[from] ReadError),
}

impl From<ViewError> for ReadError {
    /// For a caller that retries after any error.
    fn from(error: ViewError) -> Self {
        match error {
            ViewError::LogChanged => io::Error::new(io::ErrorKind::Interrupted, error).into(),
            ViewError::Failed(error) => error,
        }
    }
}

/// Changes whenever a log loses or replaces batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Version {
    is_abandoned: bool,
    is_truncating: bool,
    truncated_at: u64,
    pub(super) first_base_offset: i64,
    rewrites: u64,
}

impl Log {
    /// Returns a view of the log as it is now.
    pub fn view(self: Arc<Self>) -> LogView {
        let version = self.version();
        LogView { log: self, version }
    }

    pub(super) fn version(&self) -> Version {
        self.version_of(&self.state.lock())
    }

    pub(super) fn version_of(&self, state: &State) -> Version {
        Version {
            is_abandoned: state.abandoned,
            is_truncating: state.is_truncating,
            truncated_at: state.truncated_at,
            first_base_offset: state.first_base_offset(),
            rewrites: self.derived.lock().generation,
        }
    }

    /// Returns a result for the offsets from `offset` on, if it holds despite the changes since `before`.
    pub(super) fn confirm<T>(
        &self,
        before: Version,
        offset: i64,
        result: Result<T, ReadError>,
    ) -> Result<T, ViewError> {
        if before.is_abandoned {
            return Err(ViewError::Failed(abandoned().into()));
        }
        let now = self.version();
        let is_gone = now.is_abandoned
            || now.is_truncating != before.is_truncating
            || now.truncated_at != before.truncated_at
            || now.first_base_offset > offset.max(before.first_base_offset);
        if is_gone || (result.is_err() && now != before) {
            return Err(ViewError::LogChanged);
        }
        Ok(result?)
    }
}

/// A log at one point in time, and what is appended to it later. All results of one view belong together.
#[derive(Debug)]
pub struct LogView {
    pub(super) log: Arc<Log>,
    pub(super) version: Version,
}

impl LogView {
    /// Returns the log. A later read of this view also confirms what the caller learns from it.
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Reads about `max_bytes` of the batches at `offsets`. [`Batches::next_offset`] is always past their start.
    pub async fn read(&self, offsets: Range<i64>, max_bytes: usize, class: IoClass) -> Result<Batches, ViewError> {
        let slice = self.confirm(offsets.start, self.log.read(offsets.start, max_bytes, offsets.end, true))?;
        let batches = slice.scheduled(class).batches().await?;
        if batches.next_offset() <= offsets.start {
            let start = self.log.log_start_offset();
            return Err(ReadError::OutOfRange { offset: offsets.start, start, end: offsets.start }.into());
        }
        Ok(batches)
    }

    /// Returns the aborted transactions that overlap `offsets`, in the order of their markers.
    pub async fn aborted(&self, offsets: Range<i64>) -> Result<Vec<AbortedTxn>, ViewError> {
        let found = Box::pin(self.log.aborted_transactions(offsets.start, offsets.end)).await;
        // One compaction removes aborted records, and the next their entry in the index.
        if self.log.version().rewrites != self.version.rewrites {
            return Err(ViewError::LogChanged);
        }
        self.confirm(offsets.start, found)
    }

    pub(super) fn confirm<T>(&self, offset: i64, result: Result<T, ReadError>) -> Result<T, ViewError> {
        self.log.confirm(self.version, offset, result)
    }
}
