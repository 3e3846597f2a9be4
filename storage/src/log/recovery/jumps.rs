//! Brings a log without anchors under the [rule for jumps](crate::segment::jump).
//!
//! Releases up to 0.6 started a segment at the first batch of an append if its *last* batch was out of reach, however
//! narrow the gap before it. Such a gap gets a *bridge*: a segment with one empty batch, which they can read too. Their
//! cleaner also emptied the segment before a jump, and they then reported it as missing.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use goatq_protocol::record::BatchHeader;

use super::open::{Inventory, Loader};
use crate::error::OpenError;
use crate::io::block_on::block_on;
use crate::io::is_resource_exhausted;
use crate::layout::names::MOVES_FILE;
use crate::log::write::run::BLOCK;
use crate::log::{LogResources, files};
use crate::segment::cursor::{Cursor, HEADER_WINDOW, ScanError};
use crate::segment::format::Suffix;
use crate::segment::writer::{IndexBuilder, SegmentWriter};
use crate::segment::{Segment, jump, relative};

/// Durably creates a segment for the gap after `previous`, and gives it the same age.
pub(super) fn write_bridge(
    resources: &LogResources,
    dir: &Path,
    previous: &Segment,
    gap: Range<i64>,
    leader_epoch: i32,
) -> io::Result<Arc<Segment>> {
    let batch = jump::filler(gap.end - 1, leader_epoch)?;
    let segment = Arc::new(Segment::new(&resources.files, dir, gap.start, 0, Suffix::Cleaned));
    let mut writer = SegmentWriter::new(segment.clone(), IndexBuilder::new(gap.start, 0), (0, 0), 0);
    let file = segment.log.get_or_create()?;
    file.write_at(&[IoSlice::new(&batch.to_bytes())], 0)?;
    writer.record_written(0, batch.header())?;
    writer.seal()?;
    if let Some(modified_ms) = previous.modified_ms()? {
        // After a failure the segment counts as new, which only delays retention.
        file.set_modified_ms(modified_ms).ok();
    }
    segment.sync_now()?;
    segment.rename_durably(resources.disk().as_ref(), dir, Suffix::None)?;
    Ok(segment)
}

impl Loader<'_> {
    /// Adds the bridges, and then the anchors, which keep later starts from looking for gaps to bridge.
    pub(super) fn adopt_jumps(&self, inventory: &mut Inventory) -> io::Result<()> {
        let bases: Vec<i64> = inventory.segments.keys().copied().collect();
        let mut anchors = Vec::new();
        for (&base, &next) in bases.iter().zip(bases.iter().skip(1)) {
            self.bridge_early_roll(inventory, base, next)?;
            if jump::crosses_stretch(base, next) {
                anchors.extend(self.last_batch(inventory, base)?.map(|last| last.next_offset()));
                anchors.extend(inventory.vanished.range(base..next).map(|base| base + 1));
                if inventory.segments[&next] > 0 {
                    anchors.push(next.saturating_add(1));
                }
            }
        }
        self.add_anchors(inventory, &anchors)
    }

    pub(super) fn add_anchors(&self, inventory: &mut Inventory, offsets: &[i64]) -> io::Result<()> {
        for offset in offsets {
            inventory.anchors.add(self.disk(), self.dir(), *offset)?;
        }
        if offsets.is_empty() { Ok(()) } else { self.disk().sync_dir(self.dir()) }
    }

    /// Bridges a gap between two segments, if it has every trait that such a roll leaves.
    fn bridge_early_roll(&self, inventory: &mut Inventory, base: i64, next: i64) -> io::Result<()> {
        let following = inventory.segments.range(next..).nth(1).map_or(i64::MAX, |(base, _)| *base);
        // The roll wrote its snapshot before the gap, and the cleaner stopped there, unless a move made the copy.
        if relative(base, following - 1).is_some()
            || inventory.snapshots.contains(&next)
            || inventory.vanished.range(base..next).next().is_some()
            || (self.options.first_dirty_offset >= next && !self.disk().exists(&self.dir().join(MOVES_FILE))?)
        {
            return Ok(());
        }
        let Some(before) = self.last_batch(inventory, base)? else { return Ok(()) };
        let gap = before.next_offset()..next;
        let is_early_roll = jump::lacks_batches(gap.start, gap.end, None)
            && inventory.snapshots.range(gap.start + 1..next).next().is_none()
            && self.first_batch(inventory, next)?.is_some_and(|first| first.base_offset == next)
            && self.last_batch(inventory, next)?.is_some_and(|last| relative(gap.start, last.last_offset()).is_none());
        if !is_early_roll {
            return Ok(());
        }
        tracing::info!(dir = %self.dir().display(), ?gap, "closing a gap that an older release left between two segments of a compacted log");
        let saved_epoch = files::read_epochs(self.disk(), self.dir())?.and_then(|epochs| epochs.at(next - 1));
        let epoch = saved_epoch.unwrap_or(0).max(before.partition_leader_epoch);
        let bridge = write_bridge(self.resources, self.dir(), &self.segment(inventory, base, 0), gap, epoch)?;
        inventory.segments.insert(bridge.base_offset, bridge.size());
        Ok(())
    }

    /// Returns whether the log jumps from `end` to the segment at `base`, and a crash has kept the batch that made it
    /// jump. A segment that an older cleaner has emptied leads on to another jump.
    pub(super) fn is_jump(&self, inventory: &Inventory, end: i64, base: i64) -> io::Result<bool> {
        let jumps = |end, next| end < next && !inventory.anchors.lacks_batches(end, next);
        let jumps_again = inventory.segments.range(base..).nth(1).is_some_and(|(next, _)| jumps(base, *next));
        Ok(jumps(end, base) && (jumps_again || self.first_batch(inventory, base)?.is_some()))
    }

    /// Returns a segment's first batch, if that is intact.
    fn first_batch(&self, inventory: &Inventory, base: i64) -> io::Result<Option<BatchHeader>> {
        let len = inventory.segments[&base];
        let mut cursor = Cursor::new(self.segment(inventory, base, len).log.get()?, base, 0, len, HEADER_WINDOW);
        match block_on(cursor.next_verified()) {
            Err(ScanError::Io(error)) => Err(error),
            found => Ok(found.ok().flatten().map(|found| found.header)),
        }
    }

    /// Returns a segment's last batch, if that is intact. Readers report a segment that cannot be read.
    fn last_batch(&self, inventory: &Inventory, base: i64) -> io::Result<Option<BatchHeader>> {
        match self.scan_end(&self.segment(inventory, base, inventory.segments[&base])) {
            Err(OpenError::Io(error)) if is_resource_exhausted(&error) => Err(error),
            last => Ok(last.ok().flatten()),
        }
    }

    fn scan_end(&self, segment: &Arc<Segment>) -> Result<Option<BatchHeader>, OpenError> {
        let file = segment.log.get()?;
        file.no_read_ahead();
        let entry = self.trusted_prefixes(segment, i64::MAX)?.and_then(|(offsets, _)| offsets.last);
        let position = entry.map_or(0, |entry| u64::try_from(entry.position).unwrap_or(0));
        let mut cursor = Cursor::new(file, segment.base_offset, position, segment.size(), HEADER_WINDOW);
        let mut last = None;
        while let Ok(Some(found)) = block_on(cursor.next()) {
            last = Some(found);
        }
        let Some(last) = last else { return Ok(None) };
        let is_last = last.end() == segment.size() || block_on(cursor.is_at_padding(BLOCK))?;
        Ok((is_last && block_on(cursor.check_crc(&last)).is_ok()).then_some(last.header))
    }
}
