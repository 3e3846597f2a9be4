//! A runtime for bulk work that must delay neither connections nor group commit.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Starts a thread that runs until `cancel`, and returns its runtime.
pub fn start_thread(name: &str, cancel: CancellationToken) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().thread_name(name).build()?;
    let handle = runtime.handle().clone();
    // The runtime follows once the thread exists: a failed spawn would drop it, which panics in async code.
    let (sender, receiver) = oneshot::channel::<Runtime>();
    let run = move || {
        receiver.blocking_recv().map(|runtime| runtime.block_on(super::heap::collect_during(cancel.cancelled())))
    };
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(run);
    if let Err(runtime) = sender.send(runtime) {
        runtime.shutdown_background();
    }
    spawned.map(|_| handle)
}

/// Runs tasks until the node stops.
#[derive(Debug, Clone)]
pub struct Background {
    handle: Handle,
    /// All threads, if there are several, and a count of the turns they have taken.
    lanes: Arc<(Vec<Handle>, AtomicUsize)>,
    tracker: TaskTracker,
    cancel: CancellationToken,
}

impl Background {
    /// Uses the caller's runtime.
    pub fn current(tracker: TaskTracker, cancel: CancellationToken) -> Self {
        Self { handle: Handle::current(), lanes: Arc::default(), tracker, cancel }
    }

    /// Moves later tasks to a thread of their own, if the process can start one.
    pub fn on_thread(mut self, name: &str) -> Self {
        match start_thread(name, self.cancel.clone()) {
            Ok(handle) => self.handle = handle,
            Err(error) => tracing::warn!(name, %error, "cannot start a thread; its tasks run on the main thread"),
        }
        self
    }

    /// Like [`Self::on_thread`], and starts further threads for [`Self::next_thread`], up to `count` in all.
    pub fn on_threads(self, name: &str, count: usize) -> Self {
        let first = self.on_thread(name);
        let others = (1..count).map(|number| first.clone().on_thread(&format!("{name}-{number}")).handle);
        let lanes = Arc::new((others.chain([first.handle.clone()]).collect(), AtomicUsize::new(0)));
        Self { lanes, ..first }
    }

    /// Limits how long the node's stop waits for later tasks. It is for threads that a library may block on a file.
    pub fn with_stop_timeout(mut self, timeout: Duration) -> Self {
        let tasks = TaskTracker::new();
        let cancel = self.cancel.clone();
        std::mem::replace(&mut self.tracker, tasks.clone()).spawn(async move {
            cancel.cancelled().await;
            tasks.close();
            if tokio::time::timeout(timeout, tasks.wait()).await.is_err() {
                tracing::warn!("stopping without a thread that is blocked, probably on a file of the object store");
            }
        });
        self
    }

    /// Returns a copy whose tasks all run on the thread that is next in turn.
    pub fn next_thread(&self) -> Self {
        let (handles, turns) = &*self.lanes;
        let handle = handles.get(turns.fetch_add(1, Ordering::Relaxed) % handles.len().max(1));
        Self { handle: handle.unwrap_or(&self.handle).clone(), ..self.clone() }
    }

    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tracker.spawn_on(self.cancel.clone().run_until_cancelled_owned(task), &self.handle);
    }

    /// Starts a task and returns a future of its result, which never completes if the node stops first.
    pub fn run<F>(&self, task: F) -> impl Future<Output = F::Output> + Send + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let (sender, receiver) = oneshot::channel();
        self.spawn(async move { drop(sender.send(task.await)) });
        async move {
            let Ok(result) = receiver.await else { return std::future::pending().await };
            result
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::threads::workers::Workers;

    #[tokio::test]
    async fn blocked_threads_do_not_hold_up_a_stop() {
        let tracker = TaskTracker::new();
        let cancel = CancellationToken::new();
        let background = Background::current(tracker.clone(), cancel.clone());
        let background = background.with_stop_timeout(Duration::from_millis(1)).on_thread("blocked");
        let (workers, threads) = Workers::start(1).unwrap();
        let gate = Arc::new(std::sync::Barrier::new(3));
        let block = {
            let gate = gate.clone();
            move || [gate.wait(), gate.wait()]
        };
        let inline = block.clone();
        background.spawn(async move { _ = inline() });
        workers.spawn_on(0, async move { drop(tokio::task::spawn_blocking(block).await) });
        gate.wait();
        cancel.cancel();
        tracker.close();
        tracker.wait().await;
        threads.join();
        gate.wait();
    }
}
