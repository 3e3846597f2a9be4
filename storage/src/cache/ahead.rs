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

use super::direct_reads::{DirectReads, MAX_READ_BYTES};
use crate::io::{DiskFile, IoFuture};

/// The maximum number of prefetches held at once.
const MAX_PREFETCHES: usize = 16;
/// How long an unclaimed prefetch is kept.
const PREFETCH_TIMEOUT_MS: i64 = 10_000;
/// The minimum read size. A consumer that fetches less finds the remainder in the page cache.
const MIN_READ_BYTES: usize = 256 << 10;

/// The expected next read of a sequential reader.
#[derive(Debug)]
pub(crate) struct NextRead<'a> {
    pub(crate) file: Arc<dyn DiskFile>,
    pub(crate) content_id: u64,
    pub(crate) position: u64,
    /// The size of the batch at `position`, if known.
    pub(crate) first_batch_len: Option<u64>,
    /// The end position of the file's batches.
    pub(crate) end: u64,
    /// The reader's maximum bytes per fetch.
    pub(crate) max_bytes: usize,
    /// The position up to which the file has been read with direct I/O. Direct I/O halves the cost for a single reader.
    /// A second reader goes through the page cache, so that later ones find the data in memory.
    pub(crate) direct_read_end: &'a AtomicU64,
}

/// An in-flight read of a file range.
pub(crate) struct PendingRead {
    /// The expected length. The result is shorter if the file ends early.
    pub(crate) len: usize,
    pub(crate) bytes: IoFuture<Bytes>,
}

impl NextRead<'_> {
    /// Claims the range for direct I/O, unless it was already read that way. A range that the reader may only partly
    /// consume goes through the page cache instead, to avoid reading it twice.
    fn claim_direct_read(&self, len: usize) -> bool {
        let end = self.position + len as u64;
        self.max_bytes >= MIN_READ_BYTES && self.direct_read_end.fetch_max(end, Ordering::Relaxed) < end
    }
}

struct Prefetch {
    content_id: u64,
    position: u64,
    first_batch_len: Option<u64>,
    /// The wall-clock time at which `expire` first saw this prefetch.
    seen_ms: Option<i64>,
    pending: PendingRead,
}

/// The prefetches of one log directory.
#[derive(Default)]
pub(crate) struct ReadAhead {
    prefetches: Mutex<Vec<Prefetch>>,
    direct_reads: Arc<DirectReads>,
}

impl fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadAhead").field("prefetches", &self.prefetches.lock().len()).finish()
    }
}

impl ReadAhead {
    /// Starts a prefetch, unless the data is cached or already being prefetched, or the limit is reached.
    pub(crate) fn start(&self, next: &NextRead<'_>) {
        let (content_id, position) = (next.content_id, next.position);
        let mut prefetches = self.prefetches.lock();
        if prefetches.len() >= MAX_PREFETCHES
            || prefetches.iter().any(|prefetch| (prefetch.content_id, prefetch.position) == (content_id, position))
        {
            return;
        }
        let Some(mut pending) = self.read(next) else { return };
        // The first poll submits the read. It then runs in the background and holds its result until the next poll.
        let polled = pending.bytes.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if polled.is_pending() {
            prefetches.push(Prefetch {
                content_id,
                position,
                first_batch_len: next.first_batch_len,
                seen_ms: None,
                pending,
            });
        }
    }

    /// Creates a read for the next range. Returns `None` if the range is empty or in the page cache.
    pub(crate) fn read(&self, next: &NextRead<'_>) -> Option<PendingRead> {
        let remaining = usize::try_from(next.end.saturating_sub(next.position)).unwrap_or(usize::MAX);
        let len = next.max_bytes.clamp(MIN_READ_BYTES, MAX_READ_BYTES).min(remaining);
        if len == 0 || next.file.is_cached(next.position, len as u64) {
            return None;
        }
        let bytes = match next.claim_direct_read(len) {
            true => self.direct_reads.read(&next.file, next.position, len),
            false => next.file.read(next.position, len),
        };
        Some(PendingRead { len, bytes })
    }

    /// Returns whether a prefetch starts at this file position.
    pub(crate) fn has(&self, content_id: u64, position: u64) -> bool {
        self.prefetches.lock().iter().any(|prefetch| (prefetch.content_id, prefetch.position) == (content_id, position))
    }

    /// Returns the size of the first batch of the prefetch at this position, if known.
    pub(crate) fn first_batch_len(&self, content_id: u64, position: u64) -> Option<u64> {
        let prefetches = self.prefetches.lock();
        prefetches
            .iter()
            .find(|prefetch| (prefetch.content_id, prefetch.position) == (content_id, position))?
            .first_batch_len
    }

    /// Takes the completed or in-flight prefetch at this file position.
    pub(crate) fn take(&self, content_id: u64, position: u64) -> Option<PendingRead> {
        let mut prefetches = self.prefetches.lock();
        let found = prefetches
            .iter()
            .position(|prefetch| (prefetch.content_id, prefetch.position) == (content_id, position))?;
        Some(prefetches.swap_remove(found).pending)
    }

    /// Drops expired prefetches. Called about once a second.
    pub(crate) fn expire(&self, now_ms: i64) {
        self.direct_reads.trim();
        self.prefetches.lock().retain_mut(|prefetch| {
            let seen_ms = *prefetch.seen_ms.get_or_insert(now_ms);
            (0..PREFETCH_TIMEOUT_MS).contains(&now_ms.saturating_sub(seen_ms))
        });
    }

    /// Returns the number of prefetches held.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.prefetches.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::{io::IoSlice, task::Poll};

    use super::*;
    use crate::io::block_on::block_on;
    use crate::io::sim::SimDisk;
    use crate::io::{Disk, OpenMode};

    /// Describes the next read in a 1 MB file.
    fn next(
        file: &Arc<dyn DiskFile>,
        position: u64,
        max_bytes: usize,
        direct_read_end: &'static AtomicU64,
    ) -> NextRead<'static> {
        NextRead {
            file: file.clone(),
            content_id: 1,
            position,
            first_batch_len: Some(100),
            end: 1_000_000,
            max_bytes,
            direct_read_end,
        }
    }

    #[test]
    fn prefetches_are_bounded_and_expire() {
        static DIRECT_READ_END: AtomicU64 = AtomicU64::new(0);
        let disk = SimDisk::new(7);
        let file = disk.open("/file".as_ref(), OpenMode::Create).unwrap();
        let content: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
        file.write_at(&[IoSlice::new(&content)], 0).unwrap();
        let ahead = ReadAhead::default();
        let start = |position| ahead.start(&next(&file, position, 1_000, &DIRECT_READ_END));
        start(0);
        assert_eq!(ahead.len(), 0, "cached data is not prefetched");
        disk.set_uncached(100);
        disk.set_slowness(1_000_000);
        for position in 0..40 {
            start(position * 100);
            start(position * 100);
        }
        start(1_000_000);
        assert_eq!(ahead.len(), MAX_PREFETCHES);
        assert!(ahead.has(1, 0) && !ahead.has(1, 3_900), "the prefetch limit is reached");
        assert!(ahead.take(2, 0).is_none(), "another file");
        let mut read = ahead.take(1, 0).unwrap().bytes;
        assert!(ahead.take(1, 0).is_none(), "taken");
        assert!(matches!(read.as_mut().poll(&mut Context::from_waker(Waker::noop())), Poll::Pending));
        disk.set_slowness(0);
        let taken = ahead.take(1, 100).unwrap().bytes;
        assert_eq!(block_on(taken).unwrap(), content[100..100 + MIN_READ_BYTES]);
        let left = ahead.len();
        ahead.expire(5_000);
        ahead.expire(14_999);
        assert_eq!(ahead.len(), left);
        ahead.expire(15_000);
        assert_eq!(ahead.len(), 0, "unclaimed prefetches expire");
    }

    #[test]
    fn first_reader_uses_direct_io() {
        static DIRECT_READ_END: AtomicU64 = AtomicU64::new(0);
        let file = SimDisk::new(7).open("/file".as_ref(), OpenMode::Create).unwrap();
        let claim_direct_read =
            |position, max_bytes| next(&file, position, max_bytes, &DIRECT_READ_END).claim_direct_read(MIN_READ_BYTES);
        assert!(!claim_direct_read(0, 1_000), "a small fetch would leave most of the range unread");
        // Consecutive ranges overlap by the partial batch at the end of the previous one.
        assert!(
            claim_direct_read(0, MIN_READ_BYTES)
                && claim_direct_read(200_000, MIN_READ_BYTES)
                && claim_direct_read(400_000, MIN_READ_BYTES)
        );
        assert!(
            !claim_direct_read(0, MIN_READ_BYTES) && !claim_direct_read(300_000, MIN_READ_BYTES),
            "a second reader uses the page cache"
        );
        assert!(claim_direct_read(600_000, MIN_READ_BYTES));
    }
}
