//! Runs the [`crate::traffic`] clients over real connections on a dedicated thread, and reports their progress.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Context;
use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use crate::traffic::client_env::{ClientEnv, Socket};
use crate::traffic::history::{History, PartitionKey};
use crate::traffic::{self, Shared, Stage, TrafficConfig};

/// Interval between progress updates.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(10);

/// How fast the clients write.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// Maximum pause between the batches of a built-in producer.
    pub max_pause_ms: u64,
    /// Pause between the records of librdkafka's producer.
    pub record_interval: Duration,
}

impl Load {
    /// Keeps requests in flight at every moment.
    pub const BUSY: Self = Self { max_pause_ms: 30, record_interval: Duration::from_millis(1) };
    /// Lets several clusters of optimized builds share one core.
    pub const LIGHT: Self = Self { max_pause_ms: 400, record_interval: Duration::from_millis(100) };
}

/// The clients' progress.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The time of each partition's last acknowledgement, relative to the start.
    pub acked_at: BTreeMap<PartitionKey, Duration>,
    /// Records acknowledged.
    pub acked: usize,
    /// The longest time between two acknowledgements of one partition.
    pub gap: Duration,
    /// Number of unfinished clients; `None` before they start.
    pub working: Option<u32>,
    /// Invariant violations.
    pub violations: Vec<String>,
}

/// A handle to the running clients.
pub struct TrafficDriver {
    started: Instant,
    progress: Arc<Mutex<Progress>>,
    drain: Arc<AtomicBool>,
    abort: Arc<AtomicBool>,
    thread: Option<JoinHandle<anyhow::Result<History>>>,
}

impl TrafficDriver {
    /// Starts the clients. `addresses` may include nodes that join later.
    pub fn start(nodes: Vec<i32>, addresses: BTreeMap<i32, SocketAddr>, seed: u64, load: Load) -> Self {
        let started = Instant::now();
        let (progress, drain, abort) = (Arc::<Mutex<Progress>>::default(), Arc::default(), Arc::default());
        let thread = std::thread::spawn({
            let (progress, drain, abort) = (progress.clone(), Arc::clone(&drain), Arc::clone(&abort));
            move || run_clients((nodes, &Tcp { addresses, started }), (seed, load), &progress, &drain, &abort)
        });
        Self { started, progress, drain, abort, thread: Some(thread) }
    }

    /// Returns the current progress.
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Forgets the gaps that have ended.
    pub fn reset_gap(&self) {
        self.progress.lock().gap = Duration::ZERO;
    }

    /// Returns the time since the start.
    pub fn now(&self) -> Duration {
        self.started.elapsed()
    }

    /// Whether every partition has acknowledged a write after `since`.
    pub fn all_acked_since(&self, since: Duration) -> bool {
        let progress = self.progress.lock();
        traffic::load_partitions()
            .iter()
            .all(|partition| progress.acked_at.get(partition).is_some_and(|at| *at > since))
    }

    /// Signals all clients to finish.
    pub fn drain(&self) {
        self.drain.store(true, Ordering::Relaxed);
    }

    /// Aborts any unfinished clients and returns the history.
    ///
    /// # Errors
    /// Fails if a client panicked.
    pub fn finish(mut self) -> anyhow::Result<History> {
        self.abort.store(true, Ordering::Relaxed);
        let thread = self.thread.take().context("finished twice")?;
        thread.join().map_err(|_| anyhow::anyhow!("clients panicked"))?
    }
}

impl Drop for TrafficDriver {
    fn drop(&mut self) {
        self.abort.store(true, Ordering::Relaxed);
    }
}

fn run_clients(
    (nodes, transport): (Vec<i32>, &Tcp),
    (seed, load): (u64, Load),
    progress: &Mutex<Progress>,
    drain: &AtomicBool,
    abort: &AtomicBool,
) -> anyhow::Result<History> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let shared = Shared::new(
        TrafficConfig {
            nodes,
            newcomer: None,
            replication: 3,
            max_pause_ms: load.max_pause_ms,
            padding: 0,
            extra_clients: false,
            load_configs: Vec::new(),
        },
        Rc::new(transport.clone()),
        seed,
    );
    let local = tokio::task::LocalSet::new();
    runtime.block_on(local.run_until(async {
        for (_, client) in traffic::create_clients(&shared) {
            tokio::task::spawn_local(client);
        }
        loop {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            if drain.load(Ordering::Relaxed) {
                shared.stage.set(Stage::Drain);
            }
            let working = shared.working.get();
            {
                let (mut published, mut history) = (progress.lock(), shared.history.borrow_mut());
                published.acked_at.clone_from(&history.acked_at);
                published.gap = published.gap.max(std::mem::take(&mut history.gap));
                published.acked = history.acked_count();
                published.working = Some(working);
                published.violations.clone_from(&history.violations);
            }
            if working == 0 || abort.load(Ordering::Relaxed) {
                return;
            }
        }
    }));
    drop(local);
    let history = std::mem::take(&mut *shared.history.borrow_mut());
    Ok(history)
}

/// The system's network and clocks.
#[derive(Debug, Clone)]
struct Tcp {
    addresses: BTreeMap<i32, SocketAddr>,
    started: Instant,
}

impl ClientEnv for Tcp {
    fn connect(&self, node: i32) -> LocalBoxFuture<'_, io::Result<Box<dyn Socket>>> {
        async move {
            let address = self.addresses.get(&node).ok_or(io::ErrorKind::NotFound)?;
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Socket>)
        }
        .boxed_local()
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall_ms(&self) -> i64 {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        i64::try_from(wall.as_millis()).unwrap_or(i64::MAX)
    }
}
