//! The disk for kernels and containers without io_uring. Blocking calls run on a small dedicated thread pool.
//!
//! Threads start on demand, up to a limit, and run until the disk is dropped. The drop waits for in-flight calls. At
//! most [`MAX_WAITING`] calls are queued; further ones wait asynchronously.

use std::{
    collections::VecDeque,
    fmt, io,
    sync::Arc,
    thread::{self, JoinHandle},
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use tokio::sync::{Semaphore, oneshot};

use super::{
    AlignedBuffer, IoFuture,
    os::{
        DirectRead, DirectWrite, Driver, OpenFile, OsDisk, PartialRead, SyncKind, read_direct, read_fully, sync_file,
        write_fully,
    },
};

/// Maximum number of queued and running calls.
pub(crate) const MAX_WAITING: usize = 1024;

/// A disk backed by a thread pool; see the module documentation.
pub type BlockingDisk = OsDisk<Threads>;

impl BlockingDisk {
    /// Creates a disk that uses up to `max_threads` threads (at least one).
    pub fn new(max_threads: usize) -> BlockingDisk {
        OsDisk::with(Threads {
            pool: Arc::new(Pool { state: Mutex::default(), work: Condvar::new(), max_threads: max_threads.max(1) }),
            slots: Arc::new(Semaphore::new(MAX_WAITING)),
        })
    }
}

/// The driver of [`BlockingDisk`].
pub struct Threads {
    pool: Arc<Pool>,
    slots: Arc<Semaphore>,
}

impl fmt::Debug for Threads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.pool.state.lock();
        f.debug_struct("Threads").field("threads", &state.threads.len()).field("queued", &state.jobs.len()).finish()
    }
}

type Job = Box<dyn FnOnce() + Send>;

struct Pool {
    state: Mutex<PoolState>,
    work: Condvar,
    max_threads: usize,
}

#[derive(Default)]
struct PoolState {
    jobs: VecDeque<Job>,
    idle: usize,
    closing: bool,
    threads: Vec<JoinHandle<()>>,
}

impl Pool {
    fn submit(self: &Arc<Self>, job: Job) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.closing {
            return Err(super::closed());
        }
        if state.jobs.len() >= state.idle && state.threads.len() < self.max_threads {
            let pool = self.clone();
            let name = format!("disk-{}", state.threads.len());
            match thread::Builder::new().name(name).stack_size(128 << 10).spawn(move || pool.work()) {
                Ok(thread) => state.threads.push(thread),
                // A thread limit is no disk failure. It only makes the call slower, or block the caller.
                Err(_) if state.threads.is_empty() => {
                    drop(state);
                    job();
                    return Ok(());
                }
                Err(_) => {}
            }
        }
        state.jobs.push_back(job);
        self.work.notify_one();
        Ok(())
    }

    /// Runs jobs on a worker thread until the disk is dropped and the queue is empty.
    fn work(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some(job) = state.jobs.pop_front() {
                drop(state);
                job();
                state = self.state.lock();
            } else if state.closing {
                return;
            } else {
                state.idle += 1;
                self.work.wait(&mut state);
                state.idle -= 1;
            }
        }
    }
}

impl Threads {
    /// Runs a call on the pool. It is queued on the first poll and then runs even if the future is dropped.
    fn run<T: Send + 'static>(&self, call: impl FnOnce() -> io::Result<T> + Send + 'static) -> IoFuture<T> {
        let pool = self.pool.clone();
        let slots = self.slots.clone();
        Box::pin(async move {
            let slot = slots.acquire_owned().await.map_err(io::Error::other)?;
            let (reply, result) = oneshot::channel();
            pool.submit(Box::new(move || {
                let outcome = call();
                drop(slot);
                // The caller may have dropped the future.
                let _ = reply.send(outcome);
            }))?;
            result.await.map_err(io::Error::other)?
        })
    }
}

impl Driver for Threads {
    fn read(&self, file: Arc<OpenFile>, mut read: PartialRead) -> IoFuture<Bytes> {
        self.run(move || {
            let offset = read.offset + read.filled as u64;
            read.filled += read_fully(&file, &mut read.buffer[read.filled..], offset)?;
            read.buffer.truncate(read.filled);
            Ok(Bytes::from(read.buffer))
        })
    }

    fn read_past_cache(&self, file: Arc<OpenFile>, mut read: DirectRead) -> IoFuture<AlignedBuffer> {
        self.run(move || {
            read_direct(&file, &mut read)?;
            Ok(read.buffer)
        })
    }

    fn write(&self, file: Arc<OpenFile>, mut write: DirectWrite) -> IoFuture<AlignedBuffer> {
        self.run(move || {
            write_fully(&file, &mut write)?;
            Ok(write.blocks.buffer)
        })
    }

    fn sync(&self, file: Arc<OpenFile>, kind: SyncKind) -> IoFuture<()> {
        self.run(move || sync_file(&file, kind))
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        let threads = {
            let mut state = self.pool.state.lock();
            state.closing = true;
            std::mem::take(&mut state.threads)
        };
        self.pool.work.notify_all();
        let me = thread::current().id();
        for thread in threads {
            // The last handle may be dropped along with a reply on a worker thread, which cannot join itself.
            if thread.thread().id() != me {
                let _ = thread.join();
            }
        }
    }
}
