//! Offsets that an operator has given up, and that an object in the store may still list.
//!
//! Each range is an empty file in the log's folder, `<first offset>.<end offset>.skipped`, so that it survives restarts
//! and needs no space. It is created before the repaired segment replaces the damaged one.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;

use crate::io::{Disk, OpenMode, unless_exhausted};
use crate::log::Log;

const SUFFIX: &str = ".skipped";
/// The ranges that a log keeps. Beyond that, it forgets the lowest.
const MAX_SKIPS: usize = 1024;

/// The first offset and the end offset of each range.
pub(in crate::log) type Skips = BTreeSet<(i64, i64)>;

fn file_name((first, end): (i64, i64)) -> String {
    format!("{first}.{end}{SUFFIX}")
}

pub(in crate::log) fn parse(name: &str) -> Option<(i64, i64)> {
    let (first, end) = name.strip_suffix(SUFFIX)?.split_once('.')?;
    Some((first.parse().ok()?, end.parse().ok()?))
}

/// Removes the ranges that lie before the log's `start`, or exceed the limit. Blocks.
pub(in crate::log) fn prune(disk: &dyn Disk, dir: &Path, skips: &mut Skips, start: i64) -> io::Result<()> {
    while let Some(&(first, end)) = skips.first()
        && (end <= start || skips.len() > MAX_SKIPS)
    {
        match disk.remove_file(&dir.join(file_name((first, end)))) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => skips.pop_first(),
        };
    }
    Ok(())
}

impl Log {
    /// Returns the ranges of [`Self::store_skips`], in ascending order. Waits for no disk.
    pub fn skips(&self) -> Vec<Range<i64>> {
        self.skips.lock().iter().map(|&(first, end)| first..end).collect()
    }

    /// Remembers offsets that an operator has given up, durably unless the disk is full. Only one caller may run at a
    /// time. Blocks.
    pub fn store_skips(&self, skipped: &[Range<i64>]) -> io::Result<()> {
        if skipped.is_empty() {
            return Ok(());
        }
        let disk = self.resources.disk().as_ref();
        let mut skips = self.skips.lock().clone();
        for skip in skipped.iter().map(|offsets| (offsets.start, offsets.end)) {
            unless_exhausted(disk.open(&self.dir.join(file_name(skip)), OpenMode::Create).map(drop))?;
            skips.insert(skip);
        }
        prune(disk, &self.dir, &mut skips, self.log_start_offset())?;
        unless_exhausted(disk.sync_dir(&self.dir))?;
        *self.skips.lock() = skips;
        Ok(())
    }
}
