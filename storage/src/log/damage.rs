//! Tracks the corruption that any reader of a log finds.
//!
//! ```text
//! sound --a read fails--> suspect --inspection--> damaged --repair--> sound (a new segment)
//!                            '--it finds nothing--> sound
//! ```
//!
//! 1. A segment that is not sound is never compacted, and never sent without a check.
//! 2. An inspection ([`inspect`]) finds the segment's *holes*. Only reads in a hole fail afterwards.
//! 3. Missing segments are a hole at the end of the previous one, or in a *placeholder*, which has no files.
//! 4. No hole is stored. After a restart the same checks find the same corruption.
//! 5. A repair only adds. Intact batches that have no place are set [`aside`], and appear in the log's [`reports`].

pub(super) mod aside;
mod inspect;
mod overlap;
pub(super) mod reports;
pub(super) mod skips;
pub(super) mod verify;

use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, atomic::Ordering};

use super::state::State;
use super::{Log, LogResources, files};
use crate::error::LogError;
use crate::segment::Segment;
use crate::segment::condition::{Cause, Hole};
use crate::segment::format::Suffix;

/// The corruption in a log directory since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DamageCounts {
    /// Files that were found damaged.
    pub found: u64,
    /// Files that were repaired.
    pub repaired: u64,
    /// Offsets whose loss an operator has accepted.
    pub skipped_offsets: u64,
}

/// Creates a suspect segment in place of missing ones.
pub(super) fn placeholder(resources: &LogResources, dir: &Path, offsets: Range<i64>) -> Arc<Segment> {
    let segment = Segment::new(&resources.files, dir, offsets.start, 0, Suffix::None);
    let mut condition = segment.condition.lock();
    condition.is_suspect = true;
    condition.holes = vec![Hole::new(offsets, 0..0, Cause::Corrupt)];
    drop(condition);
    Arc::new(segment)
}

impl State {
    pub(super) fn has_damage(&self) -> bool {
        self.segments().any(|segment| !segment.condition.lock().is_sound())
    }
}

impl Log {
    /// Returns whether a segment is suspect or damaged. Takes no lock.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Acquire)
    }

    /// Has the segment with this offset inspected, unless it is known to be damaged.
    pub fn suspect(&self, offset: i64) {
        let segment = self.state.lock().segment_at(offset);
        if segment.condition.lock().is_sound() {
            self.suspect_segment(&segment);
        }
    }

    /// Returns the offsets that are known to be unreadable, in ascending order.
    pub fn damaged_offsets(&self) -> Vec<Range<i64>> {
        if !self.is_damaged() {
            return Vec::new();
        }
        let state = self.state.lock();
        let holes = state.segments().flat_map(|segment| segment.condition.lock().holes.clone());
        holes.map(|hole| hole.offsets.start.max(state.start)..hole.offsets.end).filter(|it| !it.is_empty()).collect()
    }

    /// Returns whether the file of the segment with this offset is missing or empty. Blocks.
    pub fn lacks_file(&self, offset: i64) -> bool {
        let segment = self.state.lock().segment_at(offset);
        let is_empty = segment.log.get().and_then(|file| file.is_empty());
        is_empty.unwrap_or_else(|error| error.kind() == std::io::ErrorKind::NotFound)
    }

    /// Returns whether the leader epochs may be wrong, in which case a follower must not truncate by them.
    pub fn has_doubtful_epochs(&self) -> bool {
        let is_doubtful = |segment: &Arc<Segment>| {
            let condition = segment.condition.lock();
            condition.is_suspect || condition.holes.iter().any(|hole| matches!(hole.cause, Cause::Epoch { .. }))
        };
        self.is_damaged() && self.state.lock().segments().any(is_doubtful)
    }

    /// Has the batches with an epoch above the partition's `leader_epoch` inspected. No leader can have written them.
    pub fn suspect_epochs_above(&self, leader_epoch: i32) {
        let mut state = self.state.lock();
        // A log that an operator has moved into another topic keeps its epochs.
        let highest = state.found_end.saved_epoch.unwrap_or(0).max(leader_epoch);
        let Some(start) = state.epochs.remove_above(highest) else { return };
        state.found_end.epoch = state.epochs.latest();
        let segments: Vec<_> = state.segments().filter(|segment| state.end_of(segment) > start).cloned().collect();
        drop(state);
        segments.iter().for_each(|segment| self.suspect_segment(segment));
    }

    /// Returns where the log ended before its last batch, if crash recovery found that batch after a gap or in a new
    /// leader epoch. A damaged base offset or epoch looks the same, so only another replica can confirm them.
    pub fn unconfirmed_from(&self) -> Option<i64> {
        let state = self.state.lock();
        if state.end == state.found_end.offset && state.truncated_at == 0 {
            state.found_end.unconfirmed_from
        } else {
            None
        }
    }

    /// Returns whether the producer state lacks batches that could not be read.
    pub fn has_incomplete_producers(&self) -> bool {
        self.state.lock().producers.missed_from.is_some()
    }

    /// Counts damage that the caller has found and repaired.
    pub fn count_repair(&self) {
        let mut counts = self.resources.damage.lock();
        counts.found += 1;
        counts.repaired += 1;
    }

    /// Returns the leader epoch of an offset.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.state.lock().epochs.at(offset)
    }

    /// Turns the lost records at the log's end into a hole up to `end`, so that their offsets are reported and not used
    /// again. For a newly opened log without other replicas. Blocks.
    pub fn keep_lost_offsets(&self, end: i64, now_ms: i64) -> Result<(), LogError> {
        let structure = self.structure.lock();
        let mut state = self.state.lock();
        self.check_writable(&state)?;
        let last = state.writer.segment.clone();
        let found_end = state.end;
        if end <= found_end {
            return Ok(());
        }
        self.anchor_end(&mut state, end)?;
        state.end = end;
        self.roll_now(&mut state, now_ms).inspect_err(|_| state.end = found_end)?;
        (state.written, state.synced, state.durable) = (end, end, end);
        let missing = || placeholder(&self.resources, &self.dir, last.base_offset..end);
        state.sealed.entry(last.base_offset).or_insert_with(missing).condition.lock().is_suspect = true;
        self.publish(&state);
        drop((state, structure));
        self.inspect(now_ms).map(drop)
    }

    /// Creates the log's folder again if only that has been deleted, so that a repair can fill it. The caller holds the
    /// structure lock.
    pub(super) fn restore_folder(&self) -> Result<(), LogError> {
        self.check_writable(&self.state.lock())?;
        let disk = self.resources.disk().as_ref();
        let (Some(topic_id), Some(parent)) = (self.topic_id, self.dir.parent()) else { return Ok(()) };
        if disk.exists(&self.dir).unwrap_or(true) || !disk.exists(&parent.join("meta.properties")).unwrap_or(false) {
            return Ok(());
        }
        tracing::error!(dir = %self.dir.display(), "the partition's folder is missing; creating it again");
        disk.create_dir_all(&self.dir)?;
        files::check_metadata(disk, &self.dir, topic_id).map_err(std::io::Error::other)?;
        self.save_epochs()?;
        disk.sync_dir(parent)?;
        let segments: Vec<_> = self.state.lock().segments().cloned().collect();
        segments.iter().for_each(|segment| self.suspect_segment(segment));
        Ok(())
    }

    pub(super) fn suspect_segment(&self, segment: &Segment) {
        if !std::mem::replace(&mut segment.condition.lock().is_suspect, true) {
            self.publish_damage(segment.base_offset);
        }
    }

    /// Updates [`Self::is_damaged`] after a change to a segment, and tells the listener of any corruption.
    pub(super) fn publish_damage(&self, segment: i64) {
        if self.update_is_damaged() {
            let listener = self.listener.lock().clone();
            listener.on_damage(segment);
        }
    }

    fn update_is_damaged(&self) -> bool {
        let state = self.state.lock();
        let is_damaged = !state.closed && state.has_damage();
        self.is_damaged.store(is_damaged, Ordering::Release);
        is_damaged
    }
}
