//! Keeps bytes that were handed out for `sendfile` from changing.
//!
//! A socket references page cache pages until its peer has read them, and the broker cannot tell when that is.
//! Truncating the file in place would zero the rest of a referenced page, and the next append would fill it with other
//! records. A truncation that reaches exposed bytes therefore replaces the file with a copy of the part that stays.
//! Consumers only get committed records, so only an unclean leader election causes such a copy.

use std::{
    io::{self, IoSlice},
    path::PathBuf,
};

use super::{Segment, cursor::FULL_SCAN_WINDOW};
use crate::io::{Disk, OpenMode, is_unreadable};

/// The part of a segment's file that sockets may reference.
#[derive(Debug, Default)]
pub(super) struct Exposed {
    end: u64,
    truncating: bool,
}

/// A prepared truncation of a segment's file. No range of the file is exposed until this is dropped.
#[derive(Debug)]
pub(crate) struct Truncation<'a> {
    segment: &'a Segment,
    disk: &'a dyn Disk,
    copy: Option<PathBuf>,
}

impl Segment {
    /// Records that the file is exposed up to `end`. Returns false, and the caller must copy the bytes instead, if a
    /// truncation has begun since the caller read `content_id`.
    pub(crate) fn expose(&self, content_id: u64, end: u64) -> bool {
        let mut exposed = self.exposed.lock();
        let unchanged = !exposed.truncating && self.log.content_id() == content_id;
        if unchanged {
            exposed.end = exposed.end.max(end);
        }
        unchanged
    }

    /// Copies the first `len` bytes to a temporary file if later bytes are exposed. Does not change the segment.
    /// Blocks.
    pub(crate) fn prepare_truncation<'a>(&'a self, disk: &'a dyn Disk, len: u64) -> io::Result<Truncation<'a>> {
        let needs_copy = {
            let mut exposed = self.exposed.lock();
            exposed.truncating = true;
            exposed.end > len
        };
        let copy = needs_copy.then(|| self.log.path().with_extension("log.tmp"));
        let truncation = Truncation { segment: self, disk, copy };
        if let Some(path) = &truncation.copy {
            let source = self.log.get()?;
            let copy = disk.open(path, OpenMode::Create)?;
            copy.truncate(0)?;
            let mut buffer = vec![0; FULL_SCAN_WINDOW];
            for position in (0..len).step_by(FULL_SCAN_WINDOW) {
                let part = &mut buffer[..(len - position).min(FULL_SCAN_WINDOW as u64) as usize];
                let read = match source.read_at(part, position) {
                    Err(error) if is_unreadable(&error) => 0,
                    read => read?,
                };
                if read < part.len() {
                    part[read..].fill(0);
                    self.condition.lock().is_suspect = true;
                }
                copy.write_at(&[IoSlice::new(part)], position)?;
            }
            copy.sync_now()?;
        }
        Ok(truncation)
    }
}

impl Truncation<'_> {
    /// Durably replaces the file with the copy, if one was needed. The segment can then be changed in place.
    pub(crate) fn detach_exposed_file(&mut self) -> io::Result<()> {
        let Some(copy) = self.copy.take() else { return Ok(()) };
        self.segment.log.replace_with(&copy)?;
        self.segment.exposed.lock().end = 0;
        copy.parent().map_or(Ok(()), |dir| self.disk.sync_dir(dir))
    }
}

impl Drop for Truncation<'_> {
    fn drop(&mut self) {
        if let Some(copy) = &self.copy {
            // If this fails, the next start removes the file.
            let _ = self.disk.remove_file(copy);
        }
        self.segment.exposed.lock().truncating = false;
    }
}
