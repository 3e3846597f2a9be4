//! Thinning: rewrites segments with only the records that the caller chooses, as compaction does with the latest of
//! each key.

use std::ops::Range;
use std::{fmt, io};

use goatq_protocol::record::RecordView;

use super::compact::cleaner::{CleanError, CleanerStats, Selection};
use super::compact::transactions::Transactions;
use super::compaction::sealed_with_ends;
use crate::error::LogError;
use crate::io::is_resource_exhausted;
use crate::log::{Compacted, Log};
use crate::segment::relative;

/// The options of [`Log::thin`].
pub struct Thinning<'a> {
    /// Whether a record stays. Transaction markers always do.
    pub(crate) keeps: &'a dyn Fn(&RecordView) -> bool,
    /// Wall-clock time in milliseconds.
    pub(crate) now_ms: i64,
    /// Nothing at or above it is removed.
    pub(crate) high_watermark: i64,
    /// The topic's `max.message.bytes`, which bounds the memory for a record.
    pub max_message_bytes: usize,
    /// Ends the run early, and leaves the log as it was.
    pub is_stopping: &'a dyn Fn() -> bool,
}

impl<'a> Thinning<'a> {
    /// Creates the options of a run that nothing stops.
    pub fn new(keeps: &'a dyn Fn(&RecordView) -> bool, now_ms: i64, high_watermark: i64) -> Self {
        Self { keeps, now_ms, high_watermark, max_message_bytes: 0, is_stopping: &|| false }
    }
}

impl fmt::Debug for Thinning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Thinning").field("high_watermark", &self.high_watermark).finish_non_exhaustive()
    }
}

impl Log {
    /// Rewrites the sealed segments that make up `offsets`, as one segment where its index can address them. Returns
    /// `None` if they are not all committed, stable and synced, or if the log changed meanwhile. Blocks.
    pub fn thin(&self, offsets: Range<i64>, options: &Thinning<'_>) -> Result<Option<Compacted>, LogError> {
        let _compaction = self.compaction.lock();
        // As for compaction, a producer snapshot and the recovery point must be later than every removed batch.
        self.checkpoint_after_writes(options.now_ms)?;
        let bound = options.high_watermark.min(self.recovery_point());
        let (mut group, stable, truncated_at) = {
            let mut state = self.settled_state();
            self.check_writable(&state)?;
            let stable = state.producers.first_unstable_offset(bound).unwrap_or(i64::MAX);
            (sealed_with_ends(&state), stable, state.truncated_at)
        };
        group.retain(|(segment, end)| offsets.start <= segment.base_offset && *end <= offsets.end);
        let is_whole = group.last().is_some_and(|(_, end)| *end == offsets.end);
        if !is_whole || offsets.end > bound.min(stable) || self.is_compaction_paused() {
            return Ok(None);
        }
        let mut throttle = |_| {
            self.check_writable(&self.state.lock()).is_ok() && !self.is_compaction_paused() && !(options.is_stopping)()
        };
        let mut cleaner = self.cleaner(options.now_ms, options.max_message_bytes, &mut throttle);
        let bytes: u64 = group.iter().map(|(segment, _)| segment.size()).sum();
        let fits = bytes <= i32::MAX as u64 && relative(offsets.start, offsets.end - 1).is_some();
        for group in group.chunks(if fits { group.len() } else { 1 }) {
            let selection = (Selection::Chosen(options.keeps), &mut Transactions::default());
            match self.rewrite(group, &mut cleaner, selection, truncated_at) {
                Ok(true) => {}
                Ok(false) | Err(CleanError::Stopped) => return Ok(None),
                Err(CleanError::Read(error)) => return Err(error.into()),
                Err(CleanError::Write(error)) if is_resource_exhausted(&error) => return Err(LogError::Io(error)),
                Err(CleanError::Write(error)) => {
                    self.check_writable(&self.state.lock())?;
                    return Err(LogError::Io(self.poison("thinning", error)));
                }
                Err(error) => return Err(LogError::Io(io::Error::other(error))),
            }
        }
        let CleanerStats { bytes_before, bytes_after, records_before, records_after } = cleaner.stats;
        let first_dirty_offset = self.first_dirty_offset();
        Ok(Some(Compacted { bytes_before, bytes_after, records_before, records_after, first_dirty_offset }))
    }
}
