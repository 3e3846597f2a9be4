//! Writes records to standard output on another thread, so that a command can keep its group membership or its locks
//! while the reader is slow.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::bytes_to_stdout;

/// A pipe that has room takes this much without blocking, so the thread usually waits between two records.
const CHUNK_BYTES: usize = 4096;
/// How often the thread checks for an interruption while it waits.
const POLL_INTERVAL: Timespec = Timespec { tv_sec: 0, tv_nsec: 50_000_000 };
/// How long a batch may go on after a signal, and how long an interruption waits for a begun record.
const GRACE: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Progress {
    written_bytes: AtomicUsize,
    is_interrupted: AtomicBool,
}

/// The output of one batch of records at a time.
#[derive(Default)]
pub(crate) struct Spool {
    /// What the next flush writes. Append a record, and then call [`Self::end_record`].
    pub(crate) buffer: Vec<u8>,
    /// Where each record ends, in bytes from the start of the batch.
    ends: Vec<usize>,
    flushed_bytes: usize,
    progress: Arc<Progress>,
    /// Held by the thread that writes.
    writing: Arc<Mutex<()>>,
}

impl Spool {
    pub(crate) fn begin_batch(&mut self) {
        *self = Self { writing: self.writing.clone(), ..Self::default() };
    }

    /// Call this for each record of the batch, also for one that has no output.
    pub(crate) fn end_record(&mut self) {
        self.ends.push(self.flushed_bytes + self.buffer.len());
    }

    /// Returns false if standard output is closed, or if a signal has cut the batch short.
    /// Call [`Self::interrupt`] after dropping the future.
    pub(crate) async fn flush(&mut self) -> bool {
        if self.buffer.is_empty() {
            return true;
        }
        let writing = self.writing.clone().lock_owned().await;
        let start = self.flushed_bytes;
        let buffer = std::mem::take(&mut self.buffer);
        let progress = self.progress.clone();
        let ends = self.ends[self.records_within(start)..].iter().map(|end| end - start).collect::<Vec<_>>();
        self.flushed_bytes += buffer.len();
        let write = move || {
            let _writing = writing;
            write_records(&buffer, &ends, &progress)
        };
        spawn_blocking(write).await.unwrap_or(false)
    }

    /// Drops the records that wait. The thread completes one that it has begun, whenever the reader goes on.
    pub(crate) async fn interrupt(&self) {
        self.progress.is_interrupted.store(true, Ordering::Relaxed);
        let _ = timeout(GRACE, self.writing.lock()).await;
    }

    /// Returns how many records of the batch have been written whole.
    pub(crate) fn written(&self) -> usize {
        self.records_within(self.progress.written_bytes.load(Ordering::Relaxed))
    }

    /// After a signal, gives the reader a moment to take the batch, and then drops the records that wait. Ends once no
    /// record is half written.
    pub(crate) fn stopped<'a>(&self, stop: &'a CancellationToken) -> impl Future<Output = ()> + use<'a> {
        let progress = self.progress.clone();
        let writing = self.writing.clone();
        async move {
            stop.cancelled().await;
            sleep(GRACE).await;
            progress.is_interrupted.store(true, Ordering::Relaxed);
            drop(writing.lock().await);
        }
    }

    /// Waits for the end of a record that an interrupted flush has begun.
    pub(crate) async fn finish(&self) {
        drop(self.writing.lock().await);
    }

    fn records_within(&self, bytes: usize) -> usize {
        self.ends.partition_point(|end| *end <= bytes)
    }
}

/// Writes chunks of whole records. Returns false unless it has written all.
fn write_records(buffer: &[u8], mut ends: &[usize], progress: &Progress) -> bool {
    let stdout = io::stdout();
    let mut start = 0;
    while !ends.is_empty() {
        let is_full = poll(&mut [PollFd::new(&stdout, PollFlags::OUT)], Some(&POLL_INTERVAL)) == Ok(0);
        if progress.is_interrupted.load(Ordering::Relaxed) {
            return false;
        }
        if is_full {
            continue;
        }
        let count = ends.partition_point(|end| end - start <= CHUNK_BYTES).max(1);
        let end = ends[count - 1];
        if !bytes_to_stdout(&buffer[start..end]) {
            return false;
        }
        progress.written_bytes.fetch_add(end - start, Ordering::Relaxed);
        (start, ends) = (end, &ends[count..]);
    }
    true
}
