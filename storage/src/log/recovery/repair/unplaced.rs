//! Keeps the intact batches that a repair would otherwise drop: those in a hole, or past the segment's end.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::SegmentRepair;
use crate::io::block_on::block_on;
use crate::io::{DiskFile, is_lost};
use crate::log::damage::aside;
use crate::log::{LossKind, LossReport};
use crate::segment::cursor::{Cursor, FULL_SCAN_WINDOW};

/// With more batches than this, the rest of the file is set aside without a search for their copies.
const MAX_COMPARED: usize = 1 << 16;

impl SegmentRepair {
    /// Sets aside and reports the intact batches of which the new segment has no copy. Call it before
    /// [`Self::finish`]. Blocks.
    pub fn set_aside_unplaced(&mut self) -> io::Result<()> {
        self.flush()?;
        let file = match self.corrupt.log.get() {
            Err(error) if is_lost(&error) => return Ok(()),
            file => file?,
        };
        let Some(bytes) = self.unplaced_bytes(&file)? else { return Ok(()) };
        self.check_room(bytes.end - bytes.start)?;
        let base_offset = self.corrupt.base_offset;
        aside::copy(self.log.resources.disk().as_ref(), &self.log.dir, base_offset, &*file, bytes)?;
        self.log.report_loss(LossReport::at(LossKind::SetAside, base_offset))
    }

    /// Returns the positions from the first such batch to the last. A copy has the same CRC, at any offset.
    fn unplaced_bytes(&self, file: &Arc<dyn DiskFile>) -> io::Result<Option<Range<u64>>> {
        let len = file.len()?;
        let mut by_crc: BTreeMap<u32, Range<u64>> = BTreeMap::new();
        let mut old = self.scan(file.clone(), len);
        while let Some(found) = block_on(old.next_intact())? {
            let hole = self.holes.get(self.holes.partition_point(|hole| hole.positions.end <= found.position));
            let hole = hole.filter(|hole| hole.positions.contains(&found.position));
            let end = found.header.next_offset();
            let is_deleted = hole.map_or(end, |hole| hole.offsets.end.max(end)) <= self.log.log_start_offset();
            if (hole.is_some() || end > self.expected.end_offset) && !is_deleted && found.header.record_count > 0 {
                by_crc.entry(found.header.crc).or_insert(found.position..0).end = found.end();
            }
            if by_crc.len() > MAX_COMPARED {
                return Ok(by_crc.values().map(|bytes| bytes.start).min().map(|start| start..len));
            }
        }
        let mut new = self.scan(self.out.segment.log.get()?, self.out.size());
        while !by_crc.is_empty()
            && let Some(found) = block_on(new.next_intact())?
        {
            by_crc.remove(&found.header.crc);
        }
        Ok(by_crc.into_values().reduce(|all, bytes| all.start.min(bytes.start)..all.end.max(bytes.end)))
    }

    fn scan(&self, file: Arc<dyn DiskFile>, len: u64) -> Cursor {
        Cursor::new(file, self.corrupt.base_offset, 0, len, FULL_SCAN_WINDOW)
    }
}
