//! Lets a simulation decide how long the reads and the blocking jobs of its thread take.
//!
//! A caller that blocks is never delayed, because its thread is also the one that lets time pass.

use std::{any::Any, cell::Cell, future::poll_fn, path::Path, sync::Arc, task::Poll};

use futures_util::future::BoxFuture;

use super::SimDisk;
use crate::io::{IoFuture, block_on::is_blocking};

/// The result of a [`Job`].
pub type JobOutput = Box<dyn Any + Send>;
/// Work that a real node runs on a blocking thread.
pub type Job = Box<dyn FnOnce() -> JobOutput + Send>;

/// A simulation's delays.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// Returns a future that completes when a read of the file may.
    pub read: fn(&SimDisk, &Path) -> BoxFuture<'static, ()>,
    /// Runs a job at some later time, even if the future is dropped.
    pub job: fn(Job) -> BoxFuture<'static, JobOutput>,
}

thread_local! {
    static DELAYS: Cell<Option<Delays>> = const { Cell::new(None) };
}

impl Delays {
    /// Applies the delays to this thread.
    pub fn install(self) {
        DELAYS.set(Some(self));
    }

    fn current() -> Option<Self> {
        if is_blocking() { None } else { DELAYS.get() }
    }
}

/// Returns whether this thread runs a whole simulation, in which nothing happens while it blocks.
pub(super) fn is_simulation_thread() -> bool {
    DELAYS.get().is_some()
}

pub(in crate::io) async fn run_job<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let Some(delays) = Delays::current() else { return work() };
    let output = (delays.job)(Box::new(move || Box::new(work()))).await;
    *output.downcast().expect("a job returns the output of its work")
}

impl SimDisk {
    /// Returns whether both handles belong to one disk and one process incarnation.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared) && self.incarnation == other.incarnation
    }

    pub(super) fn delay_read<T: 'static>(&self, path: &Path, read: IoFuture<T>) -> IoFuture<T> {
        let Some(delays) = Delays::current() else { return read };
        let disk = self.clone();
        let path = path.to_owned();
        Box::pin(async move {
            let mut delay = (delays.read)(&disk, &path);
            // A caller that blocks may take over a read-ahead.
            poll_fn(move |cx| if is_blocking() { Poll::Ready(()) } else { delay.as_mut().poll(cx) }).await;
            read.await
        })
    }
}
