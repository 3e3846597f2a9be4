//! The threads that serve connections: each has one single-threaded runtime.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use goatq_storage::io::NoDiskWaits;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

use super::activity::Activity;
use super::sockets::ThreadSockets;
use super::tuning::{Tuning, sleep};

/// The runtimes that serve connections.
///
/// In tests and the simulator, this is the single runtime that runs everything.
#[derive(Debug)]
pub struct Workers {
    handles: Vec<Handle>,
    activities: Vec<Arc<Activity>>,
    /// Whether the runtimes have dedicated threads.
    threaded: bool,
    sockets: Vec<Arc<ThreadSockets>>,
    /// How many of the runtimes may serve connections.
    limit: Arc<AtomicUsize>,
    tuning: Arc<Tuning>,
}

/// The threads of [`Workers`], to be joined at shutdown.
#[derive(Debug)]
pub struct WorkerThreads {
    stop: CancellationToken,
    threads: Vec<JoinHandle<()>>,
}

impl Workers {
    /// Runs everything on the caller's runtime.
    ///
    /// # Panics
    /// Panics if called outside a runtime.
    pub fn current() -> Self {
        Self {
            handles: vec![Handle::current()],
            activities: vec![Arc::default()],
            threaded: false,
            sockets: vec![Arc::default()],
            limit: Arc::new(1.into()),
            tuning: Arc::default(),
        }
    }

    /// Starts `count` threads (at least one), each with its own runtime.
    ///
    /// # Errors
    /// Fails if the process is out of threads or file descriptors.
    pub fn start(count: usize) -> io::Result<(Self, WorkerThreads)> {
        let stop = CancellationToken::new();
        let tuning = Arc::default();
        let mut handles = Vec::new();
        let mut activities = Vec::new();
        let mut threads = Vec::new();
        for number in 0..count.max(1) {
            let activity = Arc::default();
            let runtime = Builder::new_current_thread()
                .enable_all()
                .on_thread_park(on_park(Arc::clone(&activity), Arc::clone(&tuning)))
                .build()?;
            activities.push(activity);
            handles.push(runtime.handle().clone());
            let stop = stop.clone();
            let thread = std::thread::Builder::new().name(format!("net-{number}"));
            threads.push(thread.spawn(move || {
                let _ban = NoDiskWaits::begin();
                runtime.block_on(super::heap::collect_during(stop.cancelled()));
                // Dropping the runtime would wait for a blocking thread that is stuck on something outside the node.
                runtime.shutdown_background();
            })?);
        }
        let sockets = handles.iter().map(|_| Arc::default()).collect();
        Ok((
            Self { handles, activities, sockets, threaded: true, limit: Arc::new(count.max(1).into()), tuning },
            WorkerThreads { stop, threads },
        ))
    }

    /// Returns the number of runtimes.
    pub fn count(&self) -> usize {
        self.handles.len()
    }

    /// Restricts new connections to the first `count` runtimes, or to all if there are fewer. Returns their number.
    pub fn set_limit(&self, count: usize) -> usize {
        let count = count.clamp(1, self.handles.len());
        self.limit.store(count, Ordering::Relaxed);
        count
    }

    /// Returns the runtime that serves connection number `connection`. Runtimes take turns.
    pub fn assign(&self, connection: u64) -> usize {
        let limit = self.limit.load(Ordering::Relaxed);
        let in_turn = (connection % limit as u64) as usize;
        (in_turn..limit).chain(0..in_turn).find(|worker| !self.sockets(*worker).is_blocked()).unwrap_or(in_turn)
    }

    /// Returns the accepted sockets of a thread.
    pub fn sockets(&self, worker: usize) -> &Arc<ThreadSockets> {
        &self.sockets[worker % self.sockets.len()]
    }

    /// Returns whether these are dedicated threads rather than a test's runtime.
    pub fn are_threads(&self) -> bool {
        self.threaded
    }

    /// Returns a handle for measuring busy time.
    pub fn busy(&self) -> Busy {
        Busy { handles: self.handles.clone(), limit: self.limit.clone() }
    }

    /// Returns the activity of thread `worker`, modulo the thread count.
    pub fn activity(&self, worker: usize) -> Arc<Activity> {
        Arc::clone(&self.activities[worker % self.activities.len()])
    }

    /// Returns the settings that the node's threads share.
    pub fn tuning(&self) -> &Arc<Tuning> {
        &self.tuning
    }

    /// Spawns a future on runtime `worker`, modulo the runtime count. The future must create its own runtime-bound
    /// resources (sockets, timers).
    pub fn spawn_on(&self, worker: usize, future: impl Future<Output = ()> + Send + 'static) {
        let activity = self.activity(worker);
        let future = Box::pin(future);
        self.spawn_connection(worker, async move { activity.turns.measure(future).await });
    }

    /// Like [`Self::spawn_on`], for a task that takes its own turns.
    pub fn spawn_connection(&self, worker: usize, future: impl Future<Output = ()> + Send + 'static) {
        self.handles[worker % self.handles.len()].spawn(future);
    }
}

/// Builds the hook that runs when a thread is out of work.
fn on_park(activity: Arc<Activity>, tuning: Arc<Tuning>) -> impl Fn() + Send + Sync + 'static {
    move || {
        if activity.park() {
            sleep(tuning.linger());
        }
    }
}

/// Measures the busy time of the runtimes of [`Workers`].
#[derive(Debug, Clone)]
pub struct Busy {
    handles: Vec<Handle>,
    limit: Arc<AtomicUsize>,
}

impl Busy {
    /// Returns the total busy time since startup.
    pub(crate) fn total(&self) -> Duration {
        let busy_time = |handle: &Handle| -> Duration {
            let metrics = handle.metrics();
            (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum()
        };
        self.handles.iter().map(busy_time).sum()
    }

    /// Returns the number of runtimes that may serve connections.
    pub(crate) fn threads(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }
}

impl WorkerThreads {
    /// Stops and joins the threads, dropping any tasks still running on them.
    pub fn join(self) {
        self.stop.cancel();
        for thread in self.threads {
            if thread.join().is_err() {
                tracing::error!("a network thread panicked");
            }
        }
    }
}
