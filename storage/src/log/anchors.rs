//! Stores a log's anchors, which tell missing batches from a [jump](crate::segment::jump).
//!
//! Each is the empty file `<offset>.told.cleaned`. Older releases do not keep anchors true, and delete a file of that
//! name as a leftover. An anchor only counts between two segments, so one that a truncation or retention has outdated
//! can stay until the next is added.

use std::collections::BTreeSet;
use std::io;
use std::ops::RangeBounds;
use std::path::Path;

use super::Log;
use super::state::State;
use crate::io::waits::AllowedWait;
use crate::io::{Disk, OpenMode};
use crate::segment::format::{FileKind, FileName, Suffix};
use crate::segment::jump;

fn name(offset: i64) -> FileName {
    FileName { base_offset: offset, kind: FileKind::BatchManifest, suffix: Suffix::Cleaned }
}

pub(super) fn is_anchor(file: &FileName) -> bool {
    *file == name(file.base_offset)
}

/// About two for each stretch in which the log has had a batch. The caller syncs the directory after a change.
#[derive(Clone, Debug, Default)]
pub(super) struct Anchors(BTreeSet<i64>);

impl Anchors {
    /// Finds the anchors among a log's files.
    pub(super) fn find(files: &[(FileName, u64)]) -> Self {
        Self(files.iter().filter(|(file, _)| is_anchor(file)).map(|(file, _)| file.base_offset).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn last_up_to(&self, offset: i64) -> Option<i64> {
        self.0.range(..=offset).next_back().copied()
    }

    /// See [`jump::lacks_batches`].
    pub(super) fn lacks_batches(&self, end: i64, next: i64) -> bool {
        jump::lacks_batches(end, next, self.last_up_to(next))
    }

    /// Returns whether `end` is known to be where the batches before the segment at `next` end.
    pub(super) fn confirms_end(&self, end: i64, next: i64) -> bool {
        end == next || (jump::is_wide(end, next) && self.last_up_to(next) == Some(end))
    }

    pub(super) fn add(&mut self, disk: &dyn Disk, dir: &Path, offset: i64) -> io::Result<()> {
        disk.open(&dir.join(name(offset).to_string()), OpenMode::Create)?;
        self.0.insert(offset);
        Ok(())
    }

    pub(super) fn remove(&mut self, disk: &dyn Disk, dir: &Path, offsets: impl RangeBounds<i64>) -> io::Result<()> {
        for offset in Vec::from_iter(self.0.range(offsets).copied()) {
            match AllowedWait::OffsetJump.run(|| disk.remove_file(&dir.join(name(offset).to_string()))) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => self.0.remove(&offset),
            };
        }
        Ok(())
    }
}

impl Log {
    /// Prepares the move of the log's end to `next`. The anchors are durable before a later segment can be. Otherwise a
    /// crash could lose the batches before a jump, and leave what looks like a wider one.
    pub(super) fn anchor_end(&self, state: &mut State, next: i64) -> io::Result<()> {
        if !jump::crosses_stretch(state.end, next) {
            return Ok(());
        }
        let disk = self.resources.disk().as_ref();
        // No batch ends at an empty segment that follows a jump.
        let previous_base = state.segment_at(state.end - 1).base_offset;
        if state.writer.size() > 0 || !jump::is_wide(previous_base, state.end) {
            state.anchors.add(disk, &self.dir, state.end)?;
        }
        state.anchors.remove(disk, &self.dir, state.end + 1..)?;
        state.anchors.add(disk, &self.dir, next)?;
        let first = state.first_base_offset();
        state.anchors.remove(disk, &self.dir, ..=first)?;
        AllowedWait::OffsetJump.run(|| disk.sync_dir(&self.dir)).map_err(|error| self.on_sync_error(error))
    }
}
