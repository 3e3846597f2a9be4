//! The io_uring disk. The syncs of a commit round are submitted together and run concurrently in the kernel, and cold
//! reads occupy no thread.
//!
//! Every ring has one owning thread. With a single issuer the kernel needs no locks for it, and no operation is
//! cancelled because its submitting thread exited. A thread in [`Disk::block_on`](super::Disk::block_on) has a ring of
//! its own. Other threads put operations in the inbox of a shared ring and signal an eventfd that it polls. Its thread
//! submits the whole inbox with one system call and returns results through one-shot channels. Buffered writes bypass
//! the rings: ext4 would hand each to a kernel worker, so `pwritev` on the caller's thread is cheaper.
//!
//! Operations own their buffers and descriptors until the kernel is done with them, even if the caller drops the
//! future. Dropping the disk waits for in-flight operations and stops the threads.

use std::{
    fmt,
    future::Future,
    io,
    os::fd::OwnedFd,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rustix::{event::EventfdFlags, io::Errno};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

use super::{
    AlignedBuffer, IoFuture,
    os::{
        DirectRead, DirectWrite, Driver, MAX_IO_BYTES, OpenFile, OsDisk, PartialRead, SyncKind, read_direct,
        read_fully, sync_file, write_fully,
    },
};

mod own;
mod ring;

use ring::{Operation, Ring};

/// Maximum number of in-flight operations in one ring. Further ones wait for a slot.
pub(crate) const MAX_IN_FLIGHT: u32 = 256;

/// A disk backed by io_uring; see the module documentation.
pub type UringDisk = OsDisk<RingDriver>;

impl UringDisk {
    /// Sets up a shared ring for every four cores. Fails where the kernel has no io_uring or the container forbids it
    /// (`ENOSYS`, `EPERM`).
    pub fn open() -> io::Result<UringDisk> {
        let first = SharedRing::start()?;
        // A limit on threads or locked memory only leaves fewer rings.
        let more = (1..super::lanes(super::cores())).map_while(|_| SharedRing::start().ok());
        let rings = std::iter::once(first).chain(more).collect();
        Ok(OsDisk::with(RingDriver { rings, next: AtomicUsize::new(0) }))
    }
}

fn new_eventfd() -> io::Result<Arc<OwnedFd>> {
    Ok(Arc::new(rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?))
}

fn signal(eventfd: &OwnedFd) -> io::Result<()> {
    super::os::retry(|| rustix::io::write(eventfd, &1u64.to_ne_bytes())).map(drop)
}

/// A ring and the thread that drives it for other threads.
struct SharedRing {
    handle: RingHandle,
    slots: Arc<Semaphore>,
    thread: Option<JoinHandle<()>>,
}

impl SharedRing {
    fn start() -> io::Result<SharedRing> {
        let wake = new_eventfd()?;
        let inbox = Arc::new(Mutex::new(Inbox::default()));
        let (report, started) = mpsc::channel();
        let thread = thread::Builder::new().name("disk-ring".to_owned()).stack_size(128 << 10).spawn({
            let wake = wake.clone();
            let inbox = inbox.clone();
            move || {
                // Create the ring on the thread that will be its only issuer.
                let (ring, outcome) = match Ring::new(MAX_IN_FLIGHT, wake, false) {
                    Ok(ring) => (Some(ring), Ok(())),
                    Err(error) => (None, Err(error)),
                };
                let _ = report.send(outcome);
                if let Some(ring) = ring {
                    drive(ring, &inbox);
                }
            }
        })?;
        started.recv().map_err(io::Error::other)??;
        let slots = Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize));
        Ok(SharedRing { handle: RingHandle { inbox, wake }, slots, thread: Some(thread) })
    }
}

/// The driver of [`UringDisk`].
pub struct RingDriver {
    /// They take turns.
    rings: Vec<SharedRing>,
    next: AtomicUsize,
}

impl fmt::Debug for RingDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RingDriver").field("rings", &self.rings.len()).finish()
    }
}

/// The handle through which callers submit operations to the ring thread.
#[derive(Clone)]
struct RingHandle {
    inbox: Arc<Mutex<Inbox>>,
    wake: Arc<OwnedFd>,
}

/// Operations queued for the ring thread. Bounded by the number of slots.
#[derive(Default)]
struct Inbox {
    operations: Vec<Pending>,
    closing: bool,
    /// The ring has failed and accepts no more operations.
    broken: bool,
}

impl RingHandle {
    fn submit(&self, pending: Pending) -> io::Result<()> {
        let first = {
            let mut inbox = self.inbox.lock();
            if inbox.broken {
                return Err(io::Error::other("io_uring is unusable after an earlier failure"));
            }
            if inbox.closing {
                return Err(super::closed());
            }
            inbox.operations.push(pending);
            inbox.operations.len() == 1
        };
        // The thread drains the whole inbox, so only the first submitter needs to wake it.
        if first { signal(&self.wake) } else { Ok(()) }
    }
}

/// An operation and the channel for its result.
pub(super) struct Pending {
    operation: Operation,
    reply: oneshot::Sender<io::Result<Operation>>,
    slot: OwnedSemaphorePermit,
}

impl RingDriver {
    fn run(&self, operation: Operation) -> impl Future<Output = io::Result<Operation>> + Send + 'static {
        let shared = &self.rings[self.next.fetch_add(1, Ordering::Relaxed) % self.rings.len()];
        let handle = shared.handle.clone();
        let slots = shared.slots.clone();
        async move {
            let slot = own::slots().unwrap_or(slots).acquire_owned().await.map_err(io::Error::other)?;
            let (reply, result) = oneshot::channel();
            own::submit(Pending { operation, reply, slot }).map_or(Ok(()), |pending| handle.submit(pending))?;
            result.await.map_err(io::Error::other)?
        }
    }
}

impl Driver for RingDriver {
    fn read(&self, file: Arc<OpenFile>, read: PartialRead) -> IoFuture<Bytes> {
        let operation = self.run(Operation::Read { file, read });
        Box::pin(async move {
            match operation.await? {
                Operation::Read { mut read, .. } => {
                    read.buffer.truncate(read.filled);
                    Ok(Bytes::from(read.buffer))
                }
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        })
    }

    fn read_past_cache(&self, file: Arc<OpenFile>, read: DirectRead) -> IoFuture<AlignedBuffer> {
        let operation = self.run(Operation::ReadDirect { file, read });
        Box::pin(async move {
            match operation.await? {
                Operation::ReadDirect { read, .. } => Ok(read.buffer),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        })
    }

    fn write(&self, file: Arc<OpenFile>, write: DirectWrite) -> IoFuture<AlignedBuffer> {
        let operation = self.run(Operation::Write { file, write });
        Box::pin(async move {
            match operation.await? {
                Operation::Write { write, .. } => Ok(write.blocks.buffer),
                _ => Err(io::ErrorKind::InvalidData.into()),
            }
        })
    }

    fn sync(&self, file: Arc<OpenFile>, kind: SyncKind) -> IoFuture<()> {
        let operation = self.run(Operation::Sync { file, kind });
        Box::pin(async move { operation.await.map(|_| ()) })
    }

    fn block_on(&self, future: Pin<&mut dyn Future<Output = ()>>) {
        own::run(future);
    }

    fn complete_own(&self, timeout: Duration) -> Option<io::Result<()>> {
        own::wait_for_operation(Some(timeout))
    }
}

impl Drop for SharedRing {
    fn drop(&mut self) {
        self.handle.inbox.lock().closing = true;
        if signal(&self.handle.wake).is_err() {
            return;
        }
        if let Some(thread) = self.thread.take() {
            // The last handle may be dropped along with a reply on the ring thread, which cannot join itself.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

/// Runs the ring thread until the disk is dropped and no operation is in flight.
fn drive(mut ring: Ring, inbox: &Mutex<Inbox>) {
    let mut completed = Vec::new();
    loop {
        let woken = match ring.wait(&mut completed, None) {
            Ok(woken) => woken,
            Err(error) => return fail_all(ring, inbox, &error),
        };
        for (pending, result) in completed.drain(..) {
            if let Some(unfinished) = finish(pending, result) {
                ring.submit(unfinished);
            }
        }
        if woken {
            let (operations, closing) = {
                let mut inbox = inbox.lock();
                (std::mem::take(&mut inbox.operations), inbox.closing)
            };
            operations.into_iter().for_each(|pending| ring.submit(pending));
            if !closing {
                ring.listen();
            }
        }
        if ring.is_idle() {
            return;
        }
    }
}

/// Sends the result to the caller, or returns the operation for resubmission if it is incomplete. A short read or write
/// continues, except for a read at the end of the file.
fn finish(mut pending: Pending, result: io::Result<usize>) -> Option<Pending> {
    let outcome = match (&mut pending.operation, result) {
        (Operation::Read { .. } | Operation::ReadDirect { .. } | Operation::Write { .. }, Err(error))
            if error.kind() == io::ErrorKind::Interrupted =>
        {
            return Some(pending);
        }
        (operation, Err(error)) if was_not_attempted(operation, &error) => run_here(operation),
        (_, Err(error)) => Err(error),
        (Operation::Read { read, .. }, Ok(count)) => {
            read.filled += count;
            if count > 0 && read.filled < read.buffer.len() {
                return Some(pending);
            }
            Ok(())
        }
        (Operation::ReadDirect { read, .. }, Ok(count)) => {
            if read.record_read(count) {
                return Some(pending);
            }
            Ok(())
        }
        (Operation::Write { .. }, Ok(0)) => Err(io::ErrorKind::WriteZero.into()),
        (Operation::Write { write, .. }, Ok(count)) => {
            write.done += count;
            if write.done < write.blocks.len() {
                return Some(pending);
            }
            Ok(())
        }
        (Operation::Sync { .. }, Ok(_)) => Ok(()),
    };
    let Pending { operation, reply, slot } = pending;
    drop(slot);
    // The caller may have dropped the future.
    let _ = reply.send(outcome.map(|()| operation));
    None
}

/// Returns whether the kernel refused an operation before it reached the disk. It cancels one for which it cannot start
/// a worker thread, as under `RLIMIT_NPROC` or `pids.max`, and rejects a direct write that is smaller than a sector.
fn was_not_attempted(operation: &Operation, error: &io::Error) -> bool {
    match Errno::from_io_error(error) {
        Some(Errno::CANCELED) => true,
        Some(Errno::AGAIN) => !matches!(operation, Operation::Sync { .. }),
        Some(Errno::INVAL) => matches!(operation, Operation::Write { .. }),
        _ => false,
    }
}

/// Runs an operation with plain system calls. That delays the others, but needs no further thread.
fn run_here(operation: &mut Operation) -> io::Result<()> {
    match operation {
        Operation::Read { file, read } => {
            let offset = read.offset + read.filled as u64;
            read.filled += read_fully(file, &mut read.buffer[read.filled..], offset)?;
            Ok(())
        }
        Operation::ReadDirect { file, read } => read_direct(file, read),
        Operation::Write { file, write } => write_fully(file, write),
        Operation::Sync { file, kind } => sync_file(file, *kind),
    }
}

/// Handles a failure of the ring itself by failing all queued and in-flight operations.
fn fail_all(ring: Ring, inbox: &Mutex<Inbox>, error: &io::Error) {
    tracing::error!(%error, "io_uring failed; all further syncs and cold reads on this disk will fail. Restart the node");
    let waiting = {
        let mut inbox = inbox.lock();
        inbox.broken = true;
        std::mem::take(&mut inbox.operations)
    };
    drop((waiting, ring));
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn finished(operation: Operation, errno: Errno) -> io::Result<Operation> {
        let (reply, mut result) = oneshot::channel();
        let slot = Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap();
        assert!(finish(Pending { operation, reply, slot }, Err(errno.into())).is_none());
        result.try_recv().unwrap()
    }

    #[test]
    fn a_cancelled_operation_runs_without_the_ring_and_a_failed_sync_does_not() {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"paid").unwrap();
        let file = OpenFile::for_test(file);
        let sync = || Operation::Sync { file: file.clone(), kind: SyncKind::Data };
        assert!(finished(sync(), Errno::CANCELED).is_ok());
        assert!(finished(sync(), Errno::IO).is_err());
        let read = PartialRead { offset: 0, buffer: b"p...".to_vec(), filled: 1 };
        let done = finished(Operation::Read { file, read }, Errno::CANCELED);
        assert!(matches!(done, Ok(Operation::Read { read, .. }) if read.buffer == b"paid" && read.filled == 4));
    }
}
