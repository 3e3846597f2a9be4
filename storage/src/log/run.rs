//! Batches that were taken on and are in no file: the very buffers that producers sent, and how they get into their segment.

use std::{
    io::{self, IoSlice},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;

use crate::{
    io::{DiskFile, direct::ALIGNMENT},
    segment::Segment,
};

/// What is written past the page cache is whole blocks of this length.
pub(super) const BLOCK: u64 = ALIGNMENT as u64;

/// What the last block of a segment is filled up with.
static ZEROS: [u8; ALIGNMENT] = [0; ALIGNMENT];

/// Bytes that count for all logs of a directory until they are dropped.
#[derive(Debug)]
pub(super) struct Held {
    bytes: u64,
    all: Arc<AtomicU64>,
}

impl Held {
    pub(super) fn new(all: Arc<AtomicU64>) -> Held {
        Held { bytes: 0, all }
    }

    pub(super) fn add(&mut self, bytes: u64) {
        self.bytes += bytes;
        self.all.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Batches that lie behind each other in a segment.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) segment: Arc<Segment>,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) position: u64,
    pub(super) len: u64,
    pub(super) chunks: Vec<Bytes>,
    /// The end of the log before it.
    pub(super) from: i64,
    /// It was offered to the journal: nothing is added to it any more.
    pub(super) offered: bool,
    /// It is in the journal, durably.
    pub(super) framed: bool,
    /// Some of it is, and in no file: then the journal has to keep it until all of this is written.
    pub(super) partly: bool,
    pub(super) held: Held,
}

impl Run {
    pub(super) fn end(&self) -> u64 {
        self.position + self.len
    }

    pub(super) fn touches(&self, segment: &Arc<Segment>, position: u64) -> bool {
        Arc::ptr_eq(&self.segment, segment) && self.end() == position
    }

    /// The bytes between two positions in it.
    pub(super) fn bytes(&self, from: u64, to: u64) -> Vec<Bytes> {
        let mut at = self.position;
        let mut found = Vec::new();
        for chunk in &self.chunks {
            let end = at + chunk.len() as u64;
            let (start, stop) = (from.clamp(at, end) - at, to.clamp(at, end) - at);
            if start < stop
                && let (Ok(start), Ok(stop)) = (usize::try_from(start), usize::try_from(stop))
            {
                found.push(chunk.slice(start..stop));
            }
            at = end;
        }
        found
    }

    /// Writes it through the page cache. Where the write before went past that, `edge` is what the file has in the block where this
    /// begins; whole blocks are written then, since the system would have to read them otherwise.
    pub(super) fn write(&self, edge: &[u8]) -> io::Result<()> {
        let fill = if edge.is_empty() { 0 } else { self.end().next_multiple_of(BLOCK) - self.end() };
        let zeros = &ZEROS[..usize::try_from(fill).map_err(io::Error::other)?];
        let parts = [edge].into_iter().chain(self.chunks.iter().map(|chunk| &chunk[..])).chain([zeros]);
        write(&*self.file, parts, self.position - edge.len() as u64)
    }

    /// Writes what lies before a position in it through the page cache.
    pub(super) fn write_before(&self, end: u64) -> io::Result<()> {
        write(&*self.file, self.bytes(self.position, end).iter().map(|chunk| &chunk[..]), self.position)
    }

    /// Takes in one that lies behind it. They are framed if both are.
    fn join(&mut self, mut other: Run) {
        self.len += other.len;
        self.partly |= other.partly || self.framed || other.framed;
        self.framed &= other.framed;
        self.offered &= other.offered;
        self.chunks.append(&mut other.chunks);
        self.held.bytes += std::mem::take(&mut other.held.bytes);
    }
}

fn write<'a>(file: &dyn DiskFile, parts: impl Iterator<Item = &'a [u8]>, position: u64) -> io::Result<()> {
    let slices: Vec<IoSlice<'_>> = parts.filter(|part| !part.is_empty()).map(IoSlice::new).collect();
    if slices.is_empty() { Ok(()) } else { file.write_at(&slices, position) }
}

/// Runs that lie behind each other become one.
pub(super) fn joined(runs: impl IntoIterator<Item = Run>) -> Vec<Run> {
    let mut joined: Vec<Run> = Vec::new();
    for run in runs {
        match joined.last_mut() {
            Some(last) if last.touches(&run.segment, run.position) => last.join(run),
            _ => joined.push(run),
        }
    }
    joined
}
