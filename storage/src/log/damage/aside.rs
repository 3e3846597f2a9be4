//! Keeps the intact batches that a repair or a recovery cannot place in the log.
//!
//! They go to `<base offset>.log.<fingerprint>.aside` in the log's folder, because only a rename within a folder
//! survives every crash. A step that is repeated after a crash chooses the same name. Only an operator removes the
//! file.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::reports;
use crate::io::{Disk, DiskFile, OpenMode, is_unreadable};
use crate::log::cleanup::salvage;

const SUFFIX: &str = ".aside";
const TEMPORARY: &str = "aside.tmp";
const CHUNK_BYTES: usize = 256 << 10;
/// The unit in which a disk fails to read.
const BLOCK_BYTES: usize = 4096;

/// Returns whether this entry of a log's folder waits for an operator, and so must outlive a move of the replica.
pub(crate) fn awaits_operator(name: &str) -> bool {
    name.ends_with(SUFFIX) || name.ends_with(reports::SUFFIX) || name == salvage::DIVERGED_FOLDER
}

/// Reads with zeros in place of unreadable blocks.
fn read(file: &dyn DiskFile, position: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0; len];
    if file.read_at(&mut buffer, position).is_ok() {
        return Ok(buffer);
    }
    let (head, rest) = buffer.split_at_mut(len.min(BLOCK_BYTES - position as usize % BLOCK_BYTES));
    let mut at = position;
    for block in std::iter::once(head).chain(rest.chunks_mut(BLOCK_BYTES)) {
        match file.read_at(block, at) {
            Err(error) if !is_unreadable(&error) => return Err(error),
            _ => at += block.len() as u64,
        }
    }
    Ok(buffer)
}

fn target(dir: &Path, base_offset: i64, file: &dyn DiskFile, bytes: &Range<u64>) -> io::Result<PathBuf> {
    let crc = crc32c::crc32c(&read(file, bytes.start, BLOCK_BYTES)?);
    Ok(dir.join(format!("{base_offset:020}.log.{crc:08x}{:x}{SUFFIX}", bytes.end - bytes.start)))
}

/// Sets a whole segment file aside, durably. Needs no space.
pub(in crate::log) fn rename(disk: &dyn Disk, dir: &Path, base_offset: i64, path: &Path) -> io::Result<()> {
    let file = disk.open(path, OpenMode::Read)?;
    disk.rename(path, &target(dir, base_offset, &*file, &(0..file.len()?))?)?;
    disk.sync_dir(dir)
}

/// Sets a part of a segment file aside, durably.
pub(in crate::log) fn copy(
    disk: &dyn Disk,
    dir: &Path,
    base_offset: i64,
    file: &dyn DiskFile,
    bytes: Range<u64>,
) -> io::Result<()> {
    let temporary = dir.join(TEMPORARY);
    let write = || {
        let out = disk.open(&temporary, OpenMode::Create)?;
        out.truncate(0)?;
        for position in bytes.clone().step_by(CHUNK_BYTES) {
            let chunk = read(file, position, (bytes.end - position).min(CHUNK_BYTES as u64) as usize)?;
            out.write_at(&[IoSlice::new(&chunk)], position - bytes.start)?;
        }
        out.sync_now()?;
        disk.rename(&temporary, &target(dir, base_offset, file, &bytes)?)
    };
    write().inspect_err(|_| drop(disk.remove_file(&temporary)))?;
    disk.sync_dir(dir)
}
