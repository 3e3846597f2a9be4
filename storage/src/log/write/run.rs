//! Runs of staged batches, which are not in any file yet. A run holds their buffers and writes them to its segment.

use std::{
    io::{self, IoSlice},
    sync::Arc,
};

use bytes::Bytes;

use crate::{
    health::StagedBytes,
    io::{DiskFile, direct::ALIGNMENT},
    segment::Segment,
};

/// The block size of direct writes.
pub(in crate::log) const BLOCK: u64 = ALIGNMENT as u64;

/// Padding for the last block of a segment.
static ZEROS: [u8; ALIGNMENT] = [0; ALIGNMENT];

/// Staged batches that are contiguous in one segment.
#[derive(Debug)]
pub(in crate::log) struct Run {
    pub(in crate::log) segment: Arc<Segment>,
    pub(in crate::log) file: Arc<dyn DiskFile>,
    pub(in crate::log) position: u64,
    pub(in crate::log) len: u64,
    pub(in crate::log) chunks: Vec<Bytes>,
    /// The log end offset before this run was appended.
    pub(in crate::log) from: i64,
    /// The run has been offered to the journal and can no longer be extended.
    pub(in crate::log) offered: bool,
    /// The run is durable in the journal.
    pub(in crate::log) journaled: bool,
    /// Part of the run is durable only in the journal, which must keep it until the whole run is written.
    pub(in crate::log) partly_journaled: bool,
    pub(in crate::log) charge: StagedBytes,
}

impl Run {
    pub(in crate::log) fn end(&self) -> u64 {
        self.position + self.len
    }

    pub(in crate::log) fn ends_at(&self, segment: &Arc<Segment>, position: u64) -> bool {
        Arc::ptr_eq(&self.segment, segment) && self.end() == position
    }

    /// Returns the run's bytes between two segment positions.
    pub(in crate::log) fn bytes(&self, from: u64, to: u64) -> Vec<Bytes> {
        let mut at = self.position;
        let mut found = Vec::new();
        for chunk in &self.chunks {
            let end = at + chunk.len() as u64;
            let start = from.clamp(at, end) - at;
            let stop = to.clamp(at, end) - at;
            if start < stop
                && let (Ok(start), Ok(stop)) = (usize::try_from(start), usize::try_from(stop))
            {
                found.push(chunk.slice(start..stop));
            }
            at = end;
        }
        found
    }

    /// Writes the run through the page cache. If the previous write was direct, `partial_block` holds the bytes that
    /// precede the run in its first block. Whole blocks are then written, so that the kernel does not have to read them
    /// first.
    pub(in crate::log) fn write(&self, partial_block: &[u8]) -> io::Result<()> {
        let padding = if partial_block.is_empty() { 0 } else { self.end().next_multiple_of(BLOCK) - self.end() };
        let zeros = &ZEROS[..usize::try_from(padding).map_err(io::Error::other)?];
        let parts = [partial_block].into_iter().chain(self.chunks.iter().map(|chunk| &chunk[..])).chain([zeros]);
        write(&*self.file, parts, self.position - partial_block.len() as u64)
    }

    /// Writes the part of the run before position `end` through the page cache.
    pub(in crate::log) fn write_before(&self, end: u64) -> io::Result<()> {
        write(&*self.file, self.bytes(self.position, end).iter().map(|chunk| &chunk[..]), self.position)
    }

    /// Appends the directly following run. The result is journaled only if both were.
    fn join(&mut self, other: &mut Run) {
        self.len += other.len;
        self.partly_journaled |= other.partly_journaled || self.journaled || other.journaled;
        self.journaled &= other.journaled;
        self.offered &= other.offered;
        self.chunks.append(&mut other.chunks);
        self.charge.take_from(&mut other.charge);
    }
}

pub(super) fn write<'a>(file: &dyn DiskFile, parts: impl Iterator<Item = &'a [u8]>, position: u64) -> io::Result<()> {
    let slices: Vec<IoSlice<'_>> = parts.filter(|part| !part.is_empty()).map(IoSlice::new).collect();
    if slices.is_empty() { Ok(()) } else { file.write_at(&slices, position) }
}

/// Merges the contiguous runs that `may_merge` accepts.
pub(in crate::log) fn merge_adjacent(runs: &mut Vec<Run>, may_merge: impl Fn(&Run) -> bool) {
    runs.dedup_by(|next, last| {
        let is_joined = may_merge(last) && may_merge(next) && last.ends_at(&next.segment, next.position);
        if is_joined {
            last.join(next);
        }
        is_joined
    });
}
