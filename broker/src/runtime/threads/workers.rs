//! The threads that serve connections: each has one single-threaded runtime.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::commit_pace::CommitPacer;
use super::pace::{Flow, Pace};

/// The runtimes that serve connections.
///
/// In tests and the simulator, this is the single runtime that runs everything.
#[derive(Debug)]
pub struct Workers {
    handles: Vec<Handle>,
    flows: Vec<Arc<Flow>>,
    /// Whether the runtimes have dedicated threads.
    threaded: bool,
    /// How many of the runtimes may serve connections.
    limit: Arc<AtomicUsize>,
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
            flows: vec![Arc::default()],
            threaded: false,
            limit: Arc::new(1.into()),
        }
    }

    /// Starts `count` threads (at least one), each with its own runtime and with batching delays chosen by [`Pace`].
    ///
    /// # Errors
    /// Fails if the process is out of threads or file descriptors.
    pub fn start(count: usize) -> io::Result<(Self, WorkerThreads)> {
        let stop = CancellationToken::new();
        let (mut handles, mut flows, mut threads) = (Vec::new(), Vec::new(), Vec::new());
        for number in 0..count.max(1) {
            let flow = Arc::default();
            let runtime =
                Builder::new_current_thread().enable_all().on_thread_park(batching_delay(Arc::clone(&flow))).build()?;
            flows.push(flow);
            handles.push(runtime.handle().clone());
            let stop = stop.clone();
            let thread = std::thread::Builder::new().name(format!("net-{number}"));
            threads.push(thread.spawn(move || runtime.block_on(stop.cancelled()))?);
        }
        Ok((
            Self { handles, flows, threaded: true, limit: Arc::new(count.max(1).into()) },
            WorkerThreads { stop, threads },
        ))
    }

    /// Returns the number of runtimes.
    pub fn count(&self) -> usize {
        self.handles.len()
    }

    /// Restricts connections to the first `count` runtimes, or to all if there are fewer. Returns their number.
    pub(crate) fn set_limit(&self, count: usize) -> usize {
        let count = count.clamp(1, self.handles.len());
        self.limit.store(count, Ordering::Relaxed);
        count
    }

    /// Returns whether these are dedicated threads rather than a test's runtime.
    pub(crate) fn are_threads(&self) -> bool {
        self.threaded
    }

    /// Returns a handle for measuring busy time.
    pub(crate) fn busy(&self) -> Busy {
        Busy { handles: self.handles.clone(), limit: self.limit.clone() }
    }

    /// Returns the traffic counters of thread `worker`, modulo the thread count.
    pub(crate) fn flow(&self, worker: usize) -> Arc<Flow> {
        Arc::clone(&self.flows[worker % self.flows.len()])
    }

    /// Creates a pacer for a disk that these threads write to. Returns `None` on a test runtime, whose clock may be
    /// simulated, or if no timer is available. Must be called within a runtime.
    pub(crate) fn commit_pacer(&self) -> Option<CommitPacer> {
        self.threaded.then(|| CommitPacer::new(self.flows.clone()).ok()).flatten()
    }

    /// Spawns a future on runtime `worker`, modulo the runtime count. The future must create its own runtime-bound
    /// resources (sockets, timers).
    pub fn spawn_on(&self, worker: usize, future: impl Future<Output = ()> + Send + 'static) {
        self.handles[worker % self.handles.len()].spawn(future);
    }
}

/// Builds the hook that applies the batching delay before a thread parks.
fn batching_delay(flow: Arc<Flow>) -> impl Fn() + Send + Sync + 'static {
    let (started_at, pace) = (Instant::now(), Mutex::new(Pace::default()));
    move || {
        let batching_delay = pace.lock().on_park(started_at.elapsed(), flow.done());
        flow.parked();
        if let Some(batching_delay) = batching_delay.filter(|_| !flow.is_awaited()) {
            #[expect(
                clippy::disallowed_methods,
                reason = "no task is ready, and the delay batches the requests that arrive meanwhile"
            )]
            std::thread::sleep(batching_delay);
        }
    }
}

/// Measures the busy time of the runtimes of [`Workers`].
#[derive(Debug, Clone)]
pub(crate) struct Busy {
    handles: Vec<Handle>,
    limit: Arc<AtomicUsize>,
}

impl Busy {
    /// Returns the total busy time since startup.
    pub(crate) fn total(&self) -> Duration {
        self.each().iter().sum()
    }

    /// Returns the busy time of each runtime.
    pub(crate) fn each(&self) -> Vec<Duration> {
        let busy_time = |handle: &Handle| {
            let metrics = handle.metrics();
            (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum()
        };
        self.handles.iter().map(busy_time).collect()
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
