//! Finds outdated segments, such as those that a copy in two passes leaves after compaction has merged them.
//!
//! Such a file hides the rest of the merged segment, because a segment ends where the next one starts. A segment
//! *covers* the following ones if it is intact, agrees with the leader epochs and ends where a later segment starts.

use std::sync::Arc;

use super::aside;
use super::reports::{LossKind, LossReport};
use crate::error::LogError;
use crate::io::block_on::block_on;
use crate::io::is_lost;
use crate::log::Log;
use crate::segment::Segment;
use crate::segment::cursor::{Cursor, Expected, FULL_SCAN_WINDOW, ScanError};

impl Log {
    /// Sets aside the segments that an earlier one covers. Call it before [`Self::inspect`], which would take them for
    /// damage. Blocks.
    pub fn set_aside_covered(&self) -> Result<(), LogError> {
        if !self.is_damaged() {
            return Ok(());
        }
        let _no_compaction = self.compaction.lock();
        let state = self.settled_state();
        let truncated_at = state.truncated_at;
        let sealed: Vec<_> = state.sealed.values().cloned().collect();
        drop(state);
        for segment in sealed.iter().filter(|segment| !segment.condition.lock().is_overlap_checked) {
            let is_present = self.state.lock().contains(segment);
            if is_present && !self.ends_as_expected(segment) {
                match self.intact_end(segment) {
                    Ok(end) => self.extend_segment(segment, end, truncated_at)?,
                    Err(ScanError::Io(error)) if !is_lost(&error) => return Err(error.into()),
                    Err(_) => {}
                }
            }
            segment.condition.lock().is_overlap_checked = true;
        }
        Ok(())
    }

    /// Returns whether a partition's segment has hidden batches past `offset`, and then asks for a repair.
    pub(in crate::log) fn suspect_overlap(&self, segment: &Arc<Segment>, offset: i64) -> bool {
        let is_unchecked = self.topic_id.is_some() && !segment.condition.lock().is_overlap_checked;
        let overlaps =
            is_unchecked && !self.ends_as_expected(segment) && self.intact_end(segment).is_ok_and(|end| end > offset);
        if overlaps {
            self.suspect_segment(segment);
        }
        overlaps
    }

    /// Checks all batches in a segment's file, and returns the offset after them.
    fn intact_end(&self, segment: &Segment) -> Result<i64, ScanError> {
        let epochs = self.state.lock().epochs.entries().to_vec();
        let expected = Expected { end_offset: i64::MAX, last_anchor: None, epochs };
        let mut cursor = Cursor::new(segment.log.get()?, segment.base_offset, 0, segment.size(), FULL_SCAN_WINDOW)
            .expecting(expected)
            .past_cache(self.resources.ahead.direct_reads.clone());
        while block_on(cursor.next_verified())?.is_some() {}
        Ok(cursor.floor())
    }

    /// Lets a segment reach to `end`, if another starts there. The caller holds the compaction lock.
    fn extend_segment(&self, segment: &Arc<Segment>, end: i64, truncated_at: u64) -> Result<(), LogError> {
        let structure = self.structure.lock();
        let state = self.state.lock();
        self.check_writable(&state)?;
        let covers = state.end_of(segment) < end && state.segment_at(end).base_offset == end;
        if !covers || !state.contains(segment) || state.truncated_at != truncated_at {
            return Ok(());
        }
        let covered: Vec<_> = state.sealed.range(segment.base_offset + 1..end).map(|(_, it)| it.clone()).collect();
        drop(state);
        let disk = self.resources.disk().as_ref();
        for outdated in covered {
            let path = outdated.log.path();
            if outdated.size() > 0 && disk.exists(&path)? {
                self.report_loss(LossReport::at(LossKind::SetAside, outdated.base_offset))?;
                aside::rename(disk, &self.dir, outdated.base_offset, &path)?;
            }
            outdated.remove()?;
            let mut state = self.state.lock();
            state.sealed.remove(&outdated.base_offset);
            state.uncheckpointed.retain(|other| !Arc::ptr_eq(other, &outdated));
            state.uncleanable = None;
        }
        self.derived.lock().reset();
        segment.set_suspect_indexes(true);
        drop(structure);
        // The next inspection clears the holes.
        self.suspect_segment(segment);
        self.resources.damage.lock().repaired += 1;
        self.on_repaired(segment.base_offset..end);
        Ok(())
    }
}
