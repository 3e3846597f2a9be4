//! Records that a log's oldest segments were deleted on purpose, when a full disk cannot save the log start offset.
//!
//! The marker is the empty file `<offset>.snapshot.cleaned`, which needs no data block. It names the first segment that
//! stays, and goes with that segment. It only keeps recovery from reporting earlier segments as missing, and never
//! removes a record. Older releases delete it as a leftover.

use std::io;
use std::path::Path;

use crate::io::{Disk, OpenMode, is_resource_exhausted, unless_exhausted};
use crate::segment::format::{FileKind, FileName, Suffix};

fn name(base_offset: i64) -> FileName {
    FileName { base_offset, kind: FileKind::Snapshot, suffix: Suffix::Cleaned }
}

/// Marks a segment if `saved`, the result of saving the log start offset, shows a full disk. A disk that has no room
/// even for the marker must still be able to delete segments.
pub(in crate::log) fn write_unless_saved(
    saved: io::Result<()>,
    disk: &dyn Disk,
    dir: &Path,
    base_offset: i64,
) -> io::Result<()> {
    if !saved.as_ref().is_err_and(is_resource_exhausted) {
        return saved;
    }
    let created = disk.open(&dir.join(name(base_offset).to_string()), OpenMode::Create).map(drop);
    unless_exhausted(created.and_then(|()| disk.sync_dir(dir)))
}

/// Removes the marker of a deleted segment, if it has one.
pub(in crate::log) fn remove(disk: &dyn Disk, dir: &Path, base_offset: i64) -> io::Result<()> {
    match disk.remove_file(&dir.join(name(base_offset).to_string())) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Finds the latest marker whose segment is among a log's files.
pub(super) fn find(files: &[(FileName, u64)]) -> Option<FileName> {
    let names = || files.iter().map(|(file, _)| *file);
    let has_segment = |marker: &FileName| {
        let is_segment =
            |file: &FileName| file.kind == FileKind::Log && matches!(file.suffix, Suffix::None | Suffix::Swap);
        names().filter(is_segment).any(|file| file.base_offset == marker.base_offset)
    };
    names().filter(|file| *file == name(file.base_offset)).filter(has_segment).max()
}
