//! Read-ahead for catch-up consumers: while a consumer processes one chunk, the next is read from disk.
//!
//! All logs of a directory share a small number of prefetches, one per sequential reader. When all are in use, other
//! readers read on demand. An unclaimed prefetch expires after some seconds.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Waker},
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::lending::{LONGEST, Lending};
use crate::io::{DiskFile, IoFuture};

/// The maximum number of prefetches held at once.
const PARTS: usize = 16;
/// How long an unclaimed prefetch is kept.
const PATIENCE_MS: i64 = 10_000;
/// The minimum read size. A consumer that fetches less finds the remainder in the page cache.
const MIN_PART: usize = 256 << 10;

/// The expected next read of a sequential reader.
#[derive(Debug)]
pub(crate) struct Next<'a> {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) content_id: u64,
    pub(crate) position: u64,
    /// The size of the batch at `position`, if known.
    pub(crate) first: Option<u64>,
    /// The end position of the file's batches.
    pub(crate) end: u64,
    /// The reader's maximum bytes per fetch.
    pub(crate) max_bytes: usize,
    /// The position up to which the file has been read with direct I/O. Direct I/O halves the cost for a single reader.
    /// A second reader goes through the page cache, so that later ones find the data in memory.
    pub(crate) passed: &'a AtomicU64,
}

/// An in-flight read of a file range.
pub(crate) struct Coming {
    /// The expected length. The result is shorter if the file ends early.
    pub(crate) len: usize,
    pub(crate) bytes: IoFuture<Bytes>,
}

impl Next<'_> {
    /// Claims the range for direct I/O, unless it was already read that way. A range that the reader may only partly
    /// consume goes through the page cache instead, to avoid reading it twice.
    fn is_first(&self, len: usize) -> bool {
        let end = self.position + len as u64;
        self.max_bytes >= MIN_PART && self.passed.fetch_max(end, Ordering::Relaxed) < end
    }
}

struct Part {
    content_id: u64,
    position: u64,
    first: Option<u64>,
    /// The wall-clock time at which `expire` first saw this prefetch.
    seen_ms: Option<i64>,
    coming: Coming,
}

/// The prefetches of one log directory.
#[derive(Default)]
pub(crate) struct ReadAhead {
    parts: Mutex<Vec<Part>>,
    lending: Arc<Lending>,
}

impl fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadAhead").field("prefetches", &self.parts.lock().len()).finish()
    }
}

impl ReadAhead {
    /// Starts a prefetch, unless the data is cached or already being prefetched, or the limit is reached.
    pub(crate) fn start(&self, next: &Next<'_>) {
        let (content_id, position) = (next.content_id, next.position);
        let mut parts = self.parts.lock();
        if parts.len() >= PARTS || parts.iter().any(|part| (part.content_id, part.position) == (content_id, position)) {
            return;
        }
        let Some(mut coming) = self.read(next) else { return };
        // The first poll submits the read. It then runs in the background and holds its result until the next poll.
        let polled = coming.bytes.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if polled.is_pending() {
            parts.push(Part { content_id, position, first: next.first, seen_ms: None, coming });
        }
    }

    /// Creates a read for the next range. Returns `None` if the range is empty or in the page cache.
    pub(crate) fn read(&self, next: &Next<'_>) -> Option<Coming> {
        let rest = usize::try_from(next.end.saturating_sub(next.position)).unwrap_or(usize::MAX);
        let len = next.max_bytes.clamp(MIN_PART, LONGEST).min(rest);
        if len == 0 || next.file.is_cached(next.position, len as u64) {
            return None;
        }
        let bytes = match next.is_first(len) {
            true => self.lending.read(&next.file, next.position, len),
            false => next.file.read(next.position, len),
        };
        Some(Coming { len, bytes })
    }

    /// Returns whether a prefetch starts at this file position.
    pub(crate) fn has(&self, content_id: u64, position: u64) -> bool {
        self.parts.lock().iter().any(|part| (part.content_id, part.position) == (content_id, position))
    }

    /// Returns the size of the first batch of the prefetch at this position, if known.
    pub(crate) fn first(&self, content_id: u64, position: u64) -> Option<u64> {
        let parts = self.parts.lock();
        parts.iter().find(|part| (part.content_id, part.position) == (content_id, position))?.first
    }

    /// Takes the completed or in-flight prefetch at this file position.
    pub(crate) fn take(&self, content_id: u64, position: u64) -> Option<Coming> {
        let mut parts = self.parts.lock();
        let found = parts.iter().position(|part| (part.content_id, part.position) == (content_id, position))?;
        Some(parts.swap_remove(found).coming)
    }

    /// Drops expired prefetches. Called about once a second.
    pub(crate) fn expire(&self, now_ms: i64) {
        self.lending.trim();
        self.parts.lock().retain_mut(|part| {
            let seen_ms = *part.seen_ms.get_or_insert(now_ms);
            (0..PATIENCE_MS).contains(&now_ms.saturating_sub(seen_ms))
        });
    }

    /// Returns the number of prefetches held.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.parts.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::{io::IoSlice, task::Poll};

    use super::*;
    use crate::{
        block_on::block_on,
        io::{Disk, OpenMode, sim::SimDisk},
    };

    /// Describes the next read in a 1 MB file.
    fn next(file: &Arc<dyn DiskFile>, position: u64, max_bytes: usize, passed: &'static AtomicU64) -> Next<'static> {
        Next { file: file.clone(), content_id: 1, position, first: Some(100), end: 1_000_000, max_bytes, passed }
    }

    #[test]
    fn parts_are_kept_for_whoever_comes_and_bounded() {
        static PASSED: AtomicU64 = AtomicU64::new(0);
        let disk = SimDisk::new(7);
        let file = disk.open("/file".as_ref(), OpenMode::Create).unwrap();
        let content: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
        file.write_at(&[IoSlice::new(&content)], 0).unwrap();
        let ahead = ReadAhead::default();
        let start = |position| ahead.start(&next(&file, position, 1_000, &PASSED));
        start(0);
        assert_eq!(ahead.len(), 0, "cached data is not prefetched");
        disk.set_uncached(100);
        disk.set_slowness(1_000_000);
        for position in 0..40 {
            start(position * 100);
            start(position * 100);
        }
        start(1_000_000);
        assert_eq!(ahead.len(), PARTS);
        assert!(ahead.has(1, 0) && !ahead.has(1, 3_900), "the prefetch limit is reached");
        assert!(ahead.take(2, 0).is_none(), "another file");
        let mut read = ahead.take(1, 0).unwrap().bytes;
        assert!(ahead.take(1, 0).is_none(), "taken");
        assert!(matches!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Pending));
        disk.set_slowness(0);
        let taken = ahead.take(1, 100).unwrap().bytes;
        assert_eq!(block_on(taken).unwrap(), content[100..100 + MIN_PART]);
        let left = ahead.len();
        ahead.expire(5_000);
        ahead.expire(14_999);
        assert_eq!(ahead.len(), left);
        ahead.expire(15_000);
        assert_eq!(ahead.len(), 0, "unclaimed prefetches expire");
    }

    #[test]
    fn who_comes_first_reads_past_the_page_cache() {
        static PASSED: AtomicU64 = AtomicU64::new(0);
        let file = SimDisk::new(7).open("/file".as_ref(), OpenMode::Create).unwrap();
        let is_first = |position, max_bytes| next(&file, position, max_bytes, &PASSED).is_first(MIN_PART);
        assert!(!is_first(0, 1_000), "a small fetch would leave most of the range unread");
        // Consecutive ranges overlap by the partial batch at the end of the previous one.
        assert!(is_first(0, MIN_PART) && is_first(200_000, MIN_PART) && is_first(400_000, MIN_PART));
        assert!(!is_first(0, MIN_PART) && !is_first(300_000, MIN_PART), "a second reader uses the page cache");
        assert!(is_first(600_000, MIN_PART));
    }
}
