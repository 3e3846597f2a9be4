//! The I/O scheduler of a log directory. [`queue`] and [`limit`] have its rules, and this file applies them to futures.
//!
//! An operation runs while it holds a [`Permit`]. Reads for requests run in the scheduler's own task, because a
//! connection does not poll its request while its client is slow.

use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{mpsc, oneshot};

use super::block_on::block_on;
use super::{DiskFile, IoFuture};

mod limit;
mod queue;
#[cfg(test)]
mod tests;

pub(crate) use limit::QUEUE_DELAY;
pub use queue::IoClass;
use queue::{Queue, Started};

/// Returns the time since any fixed moment.
pub(crate) type Clock = Box<dyn Fn() -> Duration + Send + Sync>;

type Waiters = Queue<oneshot::Sender<Permit>>;

/// Until it [runs](Self::run), it keeps its lowest limit, and reads for requests bypass it.
#[derive(Default)]
pub(crate) struct IoScheduler {
    queue: Mutex<Waiters>,
    clock: OnceLock<Clock>,
    reads: OnceLock<mpsc::UnboundedSender<BoxFuture<'static, ()>>>,
}

impl fmt::Debug for IoScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IoScheduler").field("bulk_limit", &self.bulk_limit()).finish_non_exhaustive()
    }
}

/// Counts an operation as in flight until it is dropped.
pub(crate) struct Permit {
    scheduler: Arc<IoScheduler>,
    started: Started,
    completed_at: Option<Duration>,
}

impl Permit {
    /// Ends a read or write, and lets the scheduler learn from its latency.
    pub(crate) fn complete(mut self) {
        self.completed_at = self.scheduler.now();
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut queue = self.scheduler.queue.lock();
        queue.finish(self.started, self.completed_at);
        self.scheduler.dispatch(queue);
    }
}

impl IoScheduler {
    /// Runs the reads for requests. Call it once. The future never completes.
    pub(crate) fn run(&self, clock: Clock) -> impl Future<Output = ()> + use<> {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        self.clock.get_or_init(|| clock);
        self.reads.get_or_init(|| sender);
        stream::poll_fn(move |cx| receiver.poll_recv(cx)).for_each_concurrent(None, |read| read).boxed()
    }

    pub(crate) fn now(&self) -> Option<Duration> {
        self.clock.get().map(|clock| clock())
    }

    /// Lowers the bytes that commits, and bulk I/O, may have in flight.
    pub(crate) fn set_max_bytes(&self, bytes: u64) {
        self.queue.lock().set_max_bytes(bytes);
    }

    pub(crate) fn bulk_limit(&self) -> u64 {
        self.queue.lock().bulk_limit()
    }

    /// Returns the number of bulk operations that wait.
    pub(crate) fn waiting_bulk(&self) -> usize {
        self.queue.lock().waiting_bulk()
    }

    /// Returns whether an operation of any class waits.
    pub(crate) fn has_waiting(&self) -> bool {
        self.queue.lock().has_waiting()
    }

    /// Joins the queue at once. The caller must keep polling until it has dropped the permit.
    pub(crate) fn acquire(
        self: &Arc<Self>,
        class: IoClass,
        bytes: u64,
    ) -> impl Future<Output = Permit> + Unpin + use<> {
        let (sender, receiver) = oneshot::channel();
        let mut queue = self.queue.lock();
        queue.submit(class, bytes, sender);
        self.dispatch(queue);
        receiver.map(|permit| permit.expect("a permit in flight keeps the queue alive while operations wait"))
    }

    /// Counts the write of a journal frame, which never waits.
    pub(crate) fn start_frame(self: &Arc<Self>, bytes: u64) -> Permit {
        let mut queue = self.queue.lock();
        let started = queue.start(IoClass::Commit, bytes, self.now().unwrap_or_default());
        Permit { scheduler: self.clone(), started, completed_at: None }
    }

    fn dispatch(self: &Arc<Self>, mut queue: MutexGuard<'_, Waiters>) {
        let now = self.now().unwrap_or_default();
        let mut granted = Vec::new();
        while let Some((started, waiter)) = queue.start_next(now) {
            if waiter.is_closed() {
                queue.finish(started, None);
            } else {
                granted.push((started, waiter));
            }
        }
        drop(queue);
        for (started, waiter) in granted {
            // A waiter that has just left drops its permit here.
            let _ = waiter.send(Permit { scheduler: self.clone(), started, completed_at: None });
        }
    }
}

/// One class's access to a scheduler.
#[derive(Clone, Debug)]
pub(crate) struct ScheduledIo {
    pub(crate) scheduler: Arc<IoScheduler>,
    pub(crate) class: IoClass,
}

impl ScheduledIo {
    /// Runs a read of `len` bytes in its turn. A read that is dropped before then does not start.
    pub(crate) fn read(&self, len: usize, read: IoFuture<Bytes>) -> IoFuture<Bytes> {
        // These block a thread, which may be the one that runs the scheduler's task.
        if matches!(self.class, IoClass::Cleaner | IoClass::Scrubber) {
            let permit = self.scheduler.acquire(self.class, len as u64);
            return Box::pin(permit.then(|permit| read.inspect(|_| permit.complete())));
        }
        let Some(task) = self.scheduler.reads.get().filter(|task| !task.is_closed()) else { return read };
        let permit = self.scheduler.acquire(self.class, len as u64);
        let (reply, result) = oneshot::channel();
        // If the task has ended meanwhile, the dropped reply fails the read.
        let _ = task.send(Box::pin(async move {
            let permit = permit.await;
            if !reply.is_closed() {
                let _ = reply.send(read.inspect(|_| permit.complete()).await);
            }
        }));
        Box::pin(result.map(|result| result.unwrap_or_else(|_| Err(super::closed()))))
    }

    /// Runs [`DiskFile::write_back`] in steps. Blocks.
    pub(crate) fn write_back(&self, file: &dyn DiskFile, part: std::ops::Range<u64>) -> io::Result<()> {
        let mut from = part.start;
        while from < part.end {
            let len = (part.end - from).min((self.scheduler.bulk_limit() / 2).next_multiple_of(limit::MIN_BYTES));
            if file.may_be_dirty(from, len) {
                let permit = block_on(self.scheduler.acquire(self.class, len));
                file.write_back(from..from + len)?;
                permit.complete();
            }
            from += len;
        }
        Ok(())
    }
}
