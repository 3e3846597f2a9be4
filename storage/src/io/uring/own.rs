//! Runs a future on a thread that has a ring of its own, so that its disk operations pass through no other thread.
//!
//! The thread sleeps in the ring. A completion ends that sleep, and so does a waker on another thread, through the
//! ring's eventfd.

use std::{
    cell::RefCell,
    io,
    os::fd::OwnedFd,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
    task::{Context, Wake, Waker},
    time::Duration,
};

use tokio::sync::Semaphore;

use super::ring::{Operation, Ring};
use super::{MAX_IN_FLIGHT, Pending, finish, new_eventfd, signal};
use crate::io::{DirectMode, block_on};

const RUNNING: u8 = 0;
const NOTIFIED: u8 = 1;
const SLEEPING: u8 = 2;

thread_local! {
    static OWN: RefCell<Option<OwnRing>> = const { RefCell::new(None) };
}

struct OwnRing {
    ring: Ring,
    slots: Arc<Semaphore>,
    sleeper: Arc<Sleeper>,
    completed: Vec<(Pending, io::Result<usize>)>,
}

/// Wakes the thread, with a system call only if it sleeps.
struct Sleeper {
    state: AtomicU8,
    eventfd: Arc<OwnedFd>,
}

impl Wake for Sleeper {
    fn wake(self: Arc<Self>) {
        if self.state.swap(NOTIFIED, Ordering::AcqRel) == SLEEPING {
            // The write fails only if the counter is full, and then the thread wakes anyway.
            let _ = signal(&self.eventfd);
        }
    }
}

impl OwnRing {
    fn open() -> io::Result<OwnRing> {
        let eventfd = new_eventfd()?;
        let ring = Ring::new(MAX_IN_FLIGHT, eventfd.clone(), true)?;
        if !ring.has_timeouts() {
            return Err(io::Error::new(io::ErrorKind::Unsupported, "the kernel is older than Linux 5.11"));
        }
        let sleeper = Arc::new(Sleeper { state: AtomicU8::new(RUNNING), eventfd });
        Ok(OwnRing { ring, slots: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize)), sleeper, completed: Vec::new() })
    }

    /// Waits for a completion or a waker, and sends the results to their callers.
    fn turn(&mut self, timeout: Option<Duration>) -> io::Result<()> {
        if self.ring.wait(&mut self.completed, timeout)? {
            self.ring.listen();
        }
        // The results wake this thread's own future, which needs no system call.
        self.sleeper.state.swap(NOTIFIED, Ordering::AcqRel);
        for (pending, result) in self.completed.drain(..) {
            if let Some(unfinished) = finish(pending, result) {
                self.ring.submit(unfinished);
            }
        }
        Ok(())
    }
}

/// Runs a future to completion. Without a ring of its own, the thread uses the shared ones.
pub(super) fn run(mut future: Pin<&mut dyn Future<Output = ()>>) {
    let outcome = OwnRing::open().and_then(|own| {
        let sleeper = own.sleeper.clone();
        OWN.set(Some(own));
        poll_until_done(future.as_mut(), &sleeper)
    });
    // The kernel would cancel the operations of a thread that exits.
    while outcome.is_ok() && matches!(wait_for_operation(None), Some(Ok(()))) {}
    drop(OWN.take());
    if let Err(error) = outcome {
        tracing::warn!(%error, "group commit has no io_uring of its own; it uses the shared one, at a higher CPU cost");
        block_on::block_on(future);
    }
}

fn poll_until_done(mut future: Pin<&mut dyn Future<Output = ()>>, sleeper: &Arc<Sleeper>) -> io::Result<()> {
    let waker = Waker::from(sleeper.clone());
    loop {
        sleeper.state.swap(RUNNING, Ordering::AcqRel);
        if future.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            return Ok(());
        }
        if sleeper.state.compare_exchange(RUNNING, SLEEPING, Ordering::AcqRel, Ordering::Acquire).is_ok() {
            OWN.with_borrow_mut(|own| own.as_mut().map_or(Ok(()), |own| own.turn(None)))?;
        } else {
            OWN.with_borrow_mut(|own| own.iter_mut().for_each(|own| own.ring.flush()));
        }
    }
}

/// Returns the slots of this thread's ring, if it has one.
pub(super) fn slots() -> Option<Arc<Semaphore>> {
    OWN.with_borrow(|own| own.as_ref().map(|own| own.slots.clone()))
}

/// Starts an operation in this thread's ring, or returns it if there is none. It starts at once, because the thread
/// may copy or block before it next sleeps. A lone commit is what the thread waits for next, so one system call
/// starts it and sleeps.
pub(super) fn submit(pending: Pending) -> Option<Pending> {
    OWN.with_borrow_mut(|own| {
        let Some(own) = own else { return Some(pending) };
        let is_commit =
            matches!(&pending.operation, Operation::Write { write, .. } if write.mode == DirectMode::Durable);
        let starts_with_sleep = is_commit && !own.ring.has_operations();
        own.ring.submit(pending);
        if !starts_with_sleep {
            own.ring.flush();
        }
        None
    })
}

/// Waits for progress in this thread's ring. Returns `None` if it has no operation in flight.
pub(super) fn wait_for_operation(timeout: Option<Duration>) -> Option<io::Result<()>> {
    OWN.with_borrow_mut(|own| own.as_mut().filter(|own| own.ring.has_operations()).map(|own| own.turn(timeout)))
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;
    use crate::io::uring::UringDisk;
    use crate::io::{AlignedBuffer, DirectMode, Disk, OpenMode, read_small_file};

    #[test]
    fn uring_disk_waits_for_its_own_abandoned_write_and_for_another_thread() {
        let disk = UringDisk::open().expect("io_uring is not available; allow it, or use `-- --skip uring_disk`");
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = disk.open_direct(&path, OpenMode::Create).unwrap();
        let (sender, receiver) = tokio::sync::oneshot::channel();
        std::thread::scope(|scope| {
            disk.block_on(pin!(async {
                let mut buffer = AlignedBuffer::new(4096);
                assert!(buffer.push(&[7; 4096]));
                assert!(file.write(buffer, 0, DirectMode::Durable).now_or_never().is_none());
                assert!(OWN.with_borrow(|own| own.as_ref().unwrap().ring.has_operations()));
                file.wait_until_idle().unwrap();
                assert_eq!(read_small_file(&disk, &path, 4096).unwrap(), [7; 4096]);
                let sleeper = OWN.with_borrow(|own| own.as_ref().unwrap().sleeper.clone());
                scope.spawn(move || {
                    while sleeper.state.load(Ordering::Acquire) != SLEEPING {
                        std::thread::yield_now();
                    }
                    sender.send(5)
                });
                assert_eq!(receiver.await, Ok(5));
            }));
        });
        assert!(slots().is_none());
    }
}
