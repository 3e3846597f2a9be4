//! Repairs only the holes of a segment. Replicas that are damaged in different places can therefore repair each other.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use goatq_protocol::record::control::EndTxnMarker;
use goatq_protocol::record::{Batch, BatchHeader};

use super::SegmentRepair;
use crate::io::block_on::block_on;
use crate::log::Log;
use crate::segment::batches::Span;
use crate::segment::condition::{Cause, Hole};
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW};

impl Log {
    /// Returns whether another replica's batch belongs to this log's history, committed or not.
    pub fn recognizes(&self, header: &BatchHeader) -> bool {
        self.crc_of_mislabeled(header.base_offset) == Some(header.crc)
            || self.epoch_at(header.base_offset) == Some(header.partition_leader_epoch)
    }

    /// Returns this log's leader epoch for another replica's batch, if a corrupt batch here has its offset and CRC.
    pub fn epoch_of_corrupt(&self, header: &BatchHeader) -> Option<i32> {
        let segment = self.state.lock().segment_at(header.base_offset);
        let wanted = Some((header.base_offset, header.crc));
        let is_corrupt = segment.condition.lock().holes.iter().any(|hole| hole.first_batch == wanted);
        if is_corrupt { self.epoch_at(header.base_offset) } else { None }
    }

    /// Returns the CRC of the batch at `offset`, if only its leader epoch is damaged.
    pub fn crc_of_mislabeled(&self, offset: i64) -> Option<u32> {
        let segment = self.state.lock().segment_at(offset);
        let cause = segment.condition.lock().holes.iter().find(|hole| hole.offsets.contains(&offset))?.cause;
        if let Cause::Epoch { crc } = cause { Some(crc) } else { None }
    }
}

impl SegmentRepair {
    /// Copies the segment's intact batches up to its next hole, and returns the offsets that are missing there. Blocks.
    pub fn keep_intact(&mut self) -> io::Result<Option<Range<i64>>> {
        self.allow_gaps();
        // No other segment can take the batches of a hole between intact ones.
        self.max_bytes = u64::MAX;
        while self.next_offset < self.end && self.hole().is_none() {
            self.copy_span().inspect_err(|_| self.log.suspect_segment(&self.corrupt))?;
        }
        self.wanted_end = self.hole().map_or(self.end, |hole| hole.offsets.end.min(self.end));
        Ok(Some(self.next_offset..self.wanted_end).filter(|missing| !missing.is_empty()))
    }

    /// Returns whether a source's batches for the hole contradict an intact batch beside it. That batch then has a
    /// corrupt base offset, which a gap of compaction has hidden, so the caller must copy the whole segment.
    pub fn contradicts_neighbors(&self, batches: &[Batch]) -> bool {
        let is_compacted = self.log.config().cleanup_policy.compact;
        let hole = self.next_offset..self.wanted_end;
        let headers = batches.iter().map(Batch::header);
        headers.filter(|header| header.base_offset < hole.end && header.next_offset() > hole.start).any(|header| {
            let overlaps_previous = self.last_crc.is_some() && header.base_offset < hole.start;
            let repeats_previous = is_compacted && self.last_crc == Some(header.crc);
            let overlaps_next = hole.end < self.end && header.next_offset() > hole.end;
            overlaps_previous || repeats_previous || overlaps_next
        })
    }

    /// Keeps a batch that only has the wrong leader epoch, with the one from the epoch file. Blocks.
    pub fn relabel(&mut self) -> io::Result<()> {
        let position = self.hole().ok_or(io::ErrorKind::NotFound)?.positions.start;
        let mut batch = next_batch(&mut self.cursor(position)?)?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let offset = batch.header().base_offset;
        batch.assign(offset, self.expected.epoch_at(offset).unwrap_or(0)).map_err(io::Error::other)?;
        self.write(&batch)
    }

    /// Leaves a hole up to `end`. Fails if the disk may yet return those bytes, since the repair would discard them.
    pub fn leave_hole(&mut self, end: i64) -> io::Result<()> {
        if self.hole().is_some_and(|hole| hole.cause != Cause::Corrupt) {
            return Err(io::Error::other("the segment has the only copy of some records, and cannot be replaced"));
        }
        (self.next_offset, self.unfilled_end) = (end, Some(end));
        Ok(())
    }

    /// Gives up the records up to `end`. Readers then pass their offsets, as after compaction.
    ///
    /// Transaction markers are written again from the transaction index and the producer state. Without its marker, a
    /// transaction would share the outcome of its producer's next one. Blocks.
    pub fn skip_to(&mut self, end: i64) -> io::Result<()> {
        let hole = self.next_offset..end;
        self.skipped_offsets += end.abs_diff(hole.start);
        let marker = |committed, id, epoch| EndTxnMarker { committed, coordinator_epoch: 0 }.to_batch(id, epoch, -1);
        let mut markers = BTreeMap::new();
        for txn in self.aborted.iter().filter(|txn| hole.contains(&txn.last_offset)) {
            let known = self.producer_epochs.get(&txn.producer_id).copied().flatten();
            let epoch = known.or_else(|| Some(self.log.producer(txn.producer_id)?.producer_epoch));
            markers.insert(txn.last_offset, marker(false, txn.producer_id, epoch.unwrap_or(0)));
        }
        let commits = self.log.lost_commits(hole.clone()).unwrap_or_else(|error| {
            tracing::warn!(log = self.log.name(), ?hole, %error, "cannot tell whether commit markers are lost; do not delete this log's transaction indexes");
            Vec::new()
        });
        let free = hole.filter(|offset| !markers.contains_key(offset));
        let commits: Vec<_> =
            free.zip(commits).map(|(offset, (id, epoch))| (offset, marker(true, id, epoch))).collect();
        markers.extend(commits);
        for (offset, batch) in markers {
            let mut batch = batch.map_err(io::Error::other)?;
            batch.assign(offset, self.expected.epoch_at(offset).unwrap_or(0)).map_err(io::Error::other)?;
            self.write(&batch)?;
        }
        self.next_offset = end;
        Ok(())
    }

    /// Records that a source has not compacted its batches from `offset` on.
    pub fn set_dirty_from(&mut self, offset: i64) {
        self.first_dirty = self.first_dirty.min(offset);
    }

    fn hole(&self) -> Option<&Hole> {
        self.holes.iter().find(|hole| hole.offsets.contains(&self.next_offset))
    }

    pub(super) fn is_past_intact_batches(&self) -> bool {
        self.hole().is_some_and(|hole| hole.offsets.end == self.end && hole.cause == Cause::Corrupt)
    }

    fn cursor(&self, position: u64) -> io::Result<Cursor> {
        let segment = &self.corrupt;
        Ok(Cursor::new(segment.log.get()?, segment.base_offset, position, segment.size(), FULL_SCAN_WINDOW))
    }

    fn copy_span(&mut self) -> io::Result<()> {
        let expected = super::Expected { end_offset: self.end, ..self.expected.clone() };
        let span = Span::around(&self.corrupt, self.next_offset, expected).map_err(io::Error::other)?;
        let end = span.expected.end_offset;
        let mut cursor = self.cursor(0)?.expecting(span.expected);
        if let Some((position, floor)) = span.start {
            cursor.rewind(position, floor);
        }
        while let Some(batch) = next_batch(&mut cursor)? {
            if batch.header().next_offset() > self.next_offset {
                self.write(&batch)?;
            }
        }
        self.next_offset = end;
        Ok(())
    }
}

fn next_batch(cursor: &mut Cursor) -> io::Result<Option<Batch>> {
    let Some(found) = block_on(cursor.next()).map_err(io::Error::other)? else { return Ok(None) };
    let bytes = block_on(cursor.load(&found)).map_err(io::Error::other)?;
    Batch::parse(bytes).map(Some).map_err(io::Error::other)
}
