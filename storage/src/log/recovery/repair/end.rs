//! Ends a repaired segment by the [rule for jumps](crate::segment::jump).

use std::io;
use std::ops::Range;

use goatq_protocol::record::Batch;

use super::SegmentRepair;
use crate::log::recovery::jumps::write_bridge;
use crate::segment::{jump, relative};

impl SegmentRepair {
    /// Returns where to end the segment, if `batch` belongs in a further one.
    pub(super) fn end_before(&self, batch: &Batch, limit: u64) -> Option<i64> {
        let header = batch.header();
        if header.base_offset > self.corrupt.base_offset && !self.can_address(header.last_offset()) {
            let end = self.next_offset.min(header.base_offset);
            return Some(jump::next_base(end, header.base_offset, header.last_offset()));
        }
        let is_full = self.out.size() > 0 && self.out.size() + batch.size() as u64 > limit;
        (is_full && self.is_past_intact_batches()).then_some(self.next_offset)
    }

    pub(super) fn can_address(&self, offset: i64) -> bool {
        relative(self.corrupt.base_offset, offset).is_some()
    }

    /// Returns the offsets after the last batch, unless a hole stays among them.
    fn last_gap(&self) -> Option<Range<i64>> {
        let is_gap = self.written_end < self.end && self.unfilled_end <= Some(self.written_end);
        is_gap.then_some(self.written_end..self.end)
    }

    fn epoch_at(&self, offset: i64) -> i32 {
        self.expected.epoch_at(offset).max(self.epochs.latest()).unwrap_or(0)
    }

    /// Ends the segment with an empty batch if its last one is gone, as compaction does.
    pub(super) fn close_gap(&mut self) -> io::Result<()> {
        let last = self.end - 1;
        if self.written_end < self.end && self.unfilled_end < Some(self.end) && self.can_address(last) {
            self.write(&jump::filler(last, self.epoch_at(last))?)?;
        } else if let Some(gap) = self.last_gap()
            && self.out.size() == 0
        {
            // Older releases take an empty file for damage.
            self.write(&jump::filler(gap.start, self.epoch_at(gap.start))?)?;
        }
        Ok(())
    }

    /// Keeps the offsets that are still missing from looking like a jump. Comes before the swap.
    pub(super) fn anchor_missing(&self) -> io::Result<()> {
        let log = &self.log;
        let _structure = log.structure.lock();
        let mut state = log.state.lock();
        let is_current = state.contains(&self.corrupt) && state.truncated_at == self.truncated_at;
        if !is_current || !jump::crosses_stretch(self.corrupt.base_offset, self.expected.end_offset) {
            return Ok(());
        }
        let written = (self.out.size() > 0).then_some(self.written_end);
        let rest = (self.end < self.expected.end_offset).then(|| self.end + 1);
        // The swap syncs the directory before it takes effect.
        let mut anchors = [written, self.unfilled_end, rest].into_iter().flatten();
        anchors.try_for_each(|offset| state.anchors.add(log.resources.disk().as_ref(), &log.dir, offset))
    }

    /// Makes a gap that the segment cannot address a jump, or bridges it. Until then it counts as damage, and gets
    /// another repair. The caller holds the structure lock.
    pub(super) fn accept_last_gap(&self) -> io::Result<()> {
        let Some(gap) = self.last_gap() else { return Ok(()) };
        let log = &self.log;
        let disk = log.resources.disk().as_ref();
        if jump::is_wide(gap.start, gap.end) {
            log.state.lock().anchors.remove(disk, &log.dir, gap.start + 1..=gap.end)?;
            return disk.sync_dir(&log.dir);
        }
        let bridge = write_bridge(&log.resources, &log.dir, &self.out.segment, gap, self.epoch_at(self.end - 1))?;
        log.state.lock().sealed.insert(bridge.base_offset, bridge);
        Ok(())
    }
}
