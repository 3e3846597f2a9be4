//! Recovers segments that earlier versions wrote into recycled files. Nothing creates such files any more.
//!
//! A `.log.recycled` file holds the segment's batches, followed by stale batches of any partition that have valid CRCs
//! and may have plausible offsets. A batch belongs to the segment only if the manifest beside the file lists it:
//!
//! ```text
//! <base offset>.told      16 bytes per batch, in log order, big-endian
//!  0  position            u32
//!  4  size                u32
//!  8  CRC of the batch    u32
//! 12  last offset, relative to the segment's base offset  u32
//! ```

use std::{io, path::Path};

use goatq_protocol::record::{BATCH_HEADER_LEN, BatchHeader};

use crate::{
    io::{Disk, DiskFile, OpenMode},
    segment::format::{FileKind, FileName, Suffix},
};

const ENTRY_SIZE: usize = 16;

/// Truncates a recycled file to the segment's own batches and renames it to `.log`. The result is durable, so the
/// caller can remove the manifest.
pub(in crate::log) fn recover(disk: &dyn Disk, dir: &Path, base_offset: i64, recovery_point: i64) -> io::Result<()> {
    let path = |kind, suffix| dir.join(FileName { base_offset, kind, suffix }.to_string());
    let recycled = path(FileKind::Log, Suffix::Recycled);
    let live = path(FileKind::Log, Suffix::None);
    if disk.exists(&live)? {
        // The roll into the recycled file was undone before its first append.
        return disk.remove_file(&recycled);
    }
    let file = disk.open(&recycled, OpenMode::Write)?;
    let len = match disk.open(&path(FileKind::BatchManifest, Suffix::None), OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        manifest => valid_len(&*manifest?, &*file, base_offset, recovery_point)?,
    };
    file.truncate(len)?;
    file.sync_now()?;
    disk.rename(&recycled, &live)?;
    disk.sync_dir(dir)
}

/// Returns the length of the leading batches that are in both files. Both were synced below the recovery point.
fn valid_len(manifest: &dyn DiskFile, log: &dyn DiskFile, base_offset: i64, recovery_point: i64) -> io::Result<u64> {
    let mut buffer = vec![0; ENTRY_SIZE << 12];
    let mut at = 0;
    let mut end = 0;
    loop {
        let read = manifest.read_at(&mut buffer, at)?;
        for entry in buffer[..read].as_chunks::<ENTRY_SIZE>().0 {
            let field = |at: usize| u32::from_be_bytes([entry[at], entry[at + 1], entry[at + 2], entry[at + 3]]);
            let position = u64::from(field(0));
            let size = u64::from(field(4));
            let crc = field(8);
            let last_offset = base_offset.saturating_add(i64::from(field(12)));
            if position != end || size == 0 {
                return Ok(end);
            }
            if last_offset >= recovery_point {
                let mut head = [0; BATCH_HEADER_LEN];
                let read = log.read_at(&mut head, position)?;
                let found = BatchHeader::parse(&head[..read]).ok();
                if found.map(|found| (found.size() as u64, found.crc, found.last_offset()))
                    != Some((size, crc, last_offset))
                {
                    return Ok(end);
                }
            }
            end += size;
        }
        if read < buffer.len() {
            return Ok(end);
        }
        at += read as u64;
    }
}
