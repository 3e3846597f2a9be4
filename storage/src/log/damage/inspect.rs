//! Reads suspect segments in full, and finds their holes.

use std::ops::Range;
use std::{io, sync::Arc};

use crate::error::LogError;
use crate::io::block_on::block_on;
use crate::io::{DiskFile, is_lost, is_unreadable};
use crate::log::epochs::Epochs;
use crate::log::{Log, files};
use crate::segment::Segment;
use crate::segment::condition::{Cause, Hole};
use crate::segment::cursor::{Cursor, Expected, FULL_SCAN_WINDOW, ScanError, ScannedBatch};

/// The holes kept per segment. The last one then covers all further corruption.
const MAX_HOLES: usize = 4096;
/// A wrong epoch file can take a few rounds to correct. Segments that contradict each other would take turns for ever,
/// so after that another replica decides.
const MAX_EPOCH_CORRECTIONS: u8 = 3;

/// The result of reading one file.
#[derive(Default)]
struct Findings {
    holes: Vec<Hole>,
    /// Describes the first corruption.
    reason: Option<String>,
    /// The epochs of the intact batches.
    epochs: Epochs,
    has_decreasing_epochs: bool,
    /// The batches whose epoch contradicts the log's.
    contradictions: usize,
}

impl Findings {
    fn add(&mut self, hole: Hole, reason: impl ToString) {
        self.reason.get_or_insert_with(|| reason.to_string());
        let is_full = self.holes.len() == MAX_HOLES;
        match self.holes.last_mut() {
            Some(last) if is_full => {
                last.offsets.end = hole.offsets.end;
                last.positions.end = hole.positions.end;
                // It contains intact batches, which only a complete repair may replace.
                last.cause = Cause::Unreadable;
            }
            _ => self.holes.push(hole),
        }
    }

    fn add_intact(&mut self, found: &ScannedBatch, floor: i64, expected: &Expected) {
        let header = &found.header;
        self.has_decreasing_epochs |= header.partition_leader_epoch < self.epochs.latest().unwrap_or(0);
        self.epochs.assign(header.partition_leader_epoch, header.base_offset);
        if expected.contradicts_epoch(header) {
            self.contradictions += 1;
            let offsets = floor..header.next_offset();
            let positions = found.position..found.end();
            self.add(Hole::new(offsets, positions, Cause::Epoch { crc: header.crc }), "wrong leader epoch");
        }
    }

    /// Several batches that agree with each other outvote the leader epoch file.
    fn refutes_epoch_file(&self) -> bool {
        self.contradictions > 1 && !self.has_decreasing_epochs
    }
}

/// Moves a cursor past the corruption at its position. Returns the offset of the next intact batch, if there is one.
fn pass_damage(cursor: &mut Cursor) -> io::Result<Option<i64>> {
    if cursor.may_blame_next() && !block_on(cursor.resync())? {
        return Ok(None);
    }
    while block_on(cursor.resync())? {
        match block_on(cursor.clone().next()) {
            Ok(found) => return Ok(found.map(|found| found.header.base_offset)),
            Err(ScanError::Invalid { .. }) => {}
            Err(ScanError::Io(error)) => return Err(error),
        }
    }
    Ok(None)
}

impl Log {
    /// Inspects the suspect segments, and seals the active one if it is damaged. Returns the offsets of the damaged
    /// segments. Blocks.
    pub fn inspect(&self, now_ms: i64) -> Result<Vec<Range<i64>>, LogError> {
        let segments: Vec<_> = self.state.lock().segments().cloned().collect();
        for segment in segments.iter().filter(|segment| segment.condition.lock().is_suspect) {
            self.inspect_segment(segment)?;
        }
        self.update_is_damaged();
        let mut damaged = Vec::new();
        for segment in segments.iter().filter(|segment| segment.condition.lock().is_damaged) {
            damaged.extend(self.seal_for_repair(segment.base_offset, now_ms)?);
        }
        Ok(damaged)
    }

    /// Inspects the segment with this offset if it is suspect. After an error, it stays so. Blocks.
    pub(in crate::log) fn settle_suspicion(&self, offset: i64) {
        let segment = self.settled_state().segment_at(offset);
        let is_suspect = segment.condition.lock().is_suspect;
        if is_suspect && self.inspect_segment(&segment).is_ok() {
            self.update_is_damaged();
        }
    }

    /// Seals and checkpoints the segment with this offset. Returns its offsets, unless it is gone. Blocks.
    pub fn seal_for_repair(&self, offset: i64, now_ms: i64) -> Result<Option<Range<i64>>, LogError> {
        let offsets = {
            let _structure = self.structure.lock();
            self.restore_folder()?;
            let mut state = self.state.lock();
            self.check_writable(&state)?;
            let segment = state.segment_at(offset);
            if !(segment.base_offset..state.end).contains(&offset) {
                return Ok(None);
            }
            if Arc::ptr_eq(&segment, &state.writer.segment) {
                self.roll_now(&mut state, now_ms)?;
            }
            segment.base_offset..state.end_of(&segment)
        };
        self.mark.mark();
        if self.checkpoint(now_ms)? < offsets.end {
            return Err(io::Error::other("a write to the segment has not finished").into());
        }
        let _structure = self.structure.lock();
        self.check_writable(&self.state.lock())?;
        self.checkpoints.save_recovery_point(&self.name, self.recovery_point())?;
        Ok(Some(offsets))
    }

    /// Updates a segment's condition, and returns whether it is intact.
    pub(super) fn inspect_segment(&self, segment: &Arc<Segment>) -> io::Result<bool> {
        let (size, expected, truncated_at) = {
            let state = self.settled_state();
            (segment.size(), state.expected(segment), state.truncated_at)
        };
        let mut findings = self.scan_file(segment.log.get(), segment, size, &expected)?;
        if findings.holes.is_empty() {
            // An open handle still reads a file that was deleted or replaced.
            findings.reason = self.scan_file(segment.log.reopen(), segment, size, &expected)?.reason;
        }
        let structure = self.structure.lock();
        let state = self.state.lock();
        if !state.contains(segment) || state.truncated_at != truncated_at {
            return Ok(true);
        }
        drop(state);
        if findings.refutes_epoch_file() && segment.condition.lock().epoch_corrections < MAX_EPOCH_CORRECTIONS {
            segment.condition.lock().epoch_corrections += 1;
            self.correct_epochs(segment, &findings.epochs, expected.end_offset)?;
            drop(structure);
            return self.inspect_segment(segment);
        }
        let Findings { holes, reason, .. } = findings;
        if reason.is_some() && (size > 0 || expected.epochs.is_empty()) {
            // A roll or a checkpoint needs the file. So does the next start, if the epochs omit these offsets.
            segment.log.get_or_create().ok();
        }
        let mut condition = segment.condition.lock();
        if let Some(reason) = &reason
            && !condition.is_damaged
        {
            let file = segment.log.path();
            let offsets = holes.first().map(|hole| hole.offsets.clone());
            tracing::error!(file = %file.display(), ?offsets, holes = holes.len(), reason, "found a damaged segment");
            self.resources.damage.lock().found += 1;
        }
        condition.is_suspect = false;
        condition.is_damaged = reason.is_some();
        condition.holes = holes;
        Ok(reason.is_none())
    }

    fn scan_file(
        &self,
        file: io::Result<Arc<dyn DiskFile>>,
        segment: &Segment,
        size: u64,
        expected: &Expected,
    ) -> io::Result<Findings> {
        let base = segment.base_offset;
        let end_offset = expected.end_offset;
        let mut findings = Findings::default();
        let file = match file {
            Err(error) if is_lost(&error) => {
                let cause = if is_unreadable(&error) { Cause::Unreadable } else { Cause::Corrupt };
                if base < end_offset {
                    findings.add(Hole::new(base..end_offset, 0..size, cause), error);
                }
                return Ok(findings);
            }
            file => file?,
        };
        let mut cursor = Cursor::new(file, base, 0, size, FULL_SCAN_WINDOW)
            .expecting(Expected { epochs: Vec::new(), ..*expected })
            .past_cache(self.resources.ahead.direct_reads.clone());
        let dense_from = if self.config().cleanup_policy.compact { i64::MAX } else { self.first_dirty_offset() };
        // Where the previous batch began, if it follows an unexplained gap. Only the next batch confirms its offset.
        let mut unconfirmed = None;
        loop {
            let position = cursor.position();
            let floor = cursor.floor();
            match block_on(cursor.next_verified()) {
                Ok(None) => {
                    let surplus = self.check_sealed_end(segment, &cursor).err().map(|error| error.to_string());
                    return Ok(Findings { reason: findings.reason.or(surplus), ..findings });
                }
                Ok(Some(found)) => {
                    let follows_gap = dense_from <= floor && floor < found.header.base_offset;
                    let is_hole = expected.contradicts_epoch(&found.header);
                    unconfirmed = (follows_gap && !is_hole).then_some((position, floor));
                    findings.add_intact(&found, floor, expected);
                }
                Err(ScanError::Io(error)) => return Err(error),
                Err(error @ ScanError::Invalid { .. }) => {
                    let cause = if cursor.is_unreadable() { Cause::Unreadable } else { Cause::Corrupt };
                    cursor.rewind(position, floor);
                    let first = if cause == Cause::Corrupt { block_on(cursor.clone().next()).ok() } else { None };
                    let first_batch = first.flatten().map(|found| (found.header.base_offset, found.header.crc));
                    match pass_damage(&mut cursor)? {
                        Some(next) => cursor.rewind(cursor.position(), next),
                        None => cursor.rewind(size, end_offset),
                    }
                    let (position, floor) = unconfirmed.take().unwrap_or((position, floor));
                    let offsets = floor..cursor.floor();
                    let positions = position..cursor.position();
                    findings.add(Hole { offsets, positions, cause, first_batch }, error);
                }
            }
        }
    }

    /// Checks that no batch follows a sealed segment's last one, as it does in a copy from before a truncation.
    pub(super) fn check_sealed_end(&self, segment: &Segment, cursor: &Cursor) -> Result<(), ScanError> {
        let next_base = self.state.lock().segment_after(segment.base_offset).map(|next| next.base_offset);
        if next_base == Some(cursor.floor()) && block_on(cursor.has_batch_past_end()) {
            let reason = "the file has batches past the segment's end".to_owned();
            return Err(ScanError::Invalid { position: cursor.position(), reason });
        }
        Ok(())
    }

    /// Replaces the leader epochs of a segment with those of its batches. The caller holds the structure lock.
    pub(in crate::log) fn correct_epochs(&self, segment: &Segment, found: &Epochs, end: i64) -> io::Result<()> {
        tracing::warn!(log = %self.name, segment = segment.base_offset, "correcting the leader epoch file from the batches");
        let mut state = self.state.lock();
        state.epochs.splice(found, end);
        state.uncleanable = None;
        // The wrong entry may have applied to these too.
        let neighbors = [segment.base_offset - 1, end, state.end - 1].map(|offset| state.segment_at(offset));
        drop(state);
        neighbors.iter().for_each(|neighbor| self.suspect_segment(neighbor));
        self.count_repair();
        self.save_epochs()
    }

    /// Writes the epochs of the durable batches. The caller holds the structure lock.
    pub(in crate::log) fn save_epochs(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.epochs_on_disk = None;
        let mut epochs = state.epochs.clone();
        epochs.truncate_end(state.synced.max(state.recovery_point));
        drop(state);
        files::write_epochs(self.resources.disk().as_ref(), &self.dir, &epochs)
    }
}
