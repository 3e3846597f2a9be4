//! Periodic background tasks, each with its own timer, off the request path.
//!
//! All tasks stop when the node's token is cancelled, after finishing their current work. A task logs failures and
//! continues; [`maintenance`] detects permanent ones (a failed directory).

mod compaction;
pub mod high_watermarks;
mod maintenance;
mod producers;
pub mod purge;
mod retention;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_partition::{Partition, PartitionRegistry};
use goatq_runtime::clock::Clock;
use goatq_runtime::telemetry::health::Health;
use goatq_runtime::telemetry::metrics::Metrics;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log_dir::LogDir;
use tokio::runtime::Handle;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Dependencies of the background tasks.
#[derive(Clone)]
pub struct TaskParts {
    /// Intervals and limits, reread on each run.
    pub config: Arc<LiveConfig>,
    /// Wall time for logs, monotonic time for rates.
    pub clock: Arc<dyn Clock>,
    /// All directories, including the metadata log directory.
    pub dirs: Vec<Arc<LogDir>>,
    /// The metadata log directory, whose failure is fatal.
    pub metadata_dir: Arc<LogDir>,
    /// Whether the metadata log directory also holds partitions.
    pub metadata_has_partitions: bool,
    /// Notified of failed directories.
    pub controller: Controller,
    /// The partitions whose logs are maintained.
    pub partitions: Arc<PartitionRegistry>,
    /// Counts the open connections.
    pub metrics: Arc<Metrics>,
    /// Runs blocking disk work.
    pub offload: Offload,
    /// Notified of fatal disk failures.
    pub health: Arc<Health>,
    /// Stops the tasks.
    pub cancel: CancellationToken,
}

/// Starts all tasks on the current runtime.
pub fn start(parts: &TaskParts, tracker: &TaskTracker) {
    // One task per directory, so that a hung disk holds up no other.
    for dir in &parts.dirs {
        tracker.spawn(maintenance::run(parts.clone(), dir.clone()));
        tracker.spawn(high_watermarks::run(parts.clone(), dir.clone()));
    }
    tracker.spawn(maintenance::watch_failures(parts.clone()));
    tracker.spawn(maintenance::share_spare_memory(parts.clone()));
    tracker.spawn(retention::run(parts.clone()));
    tracker.spawn(compaction::run(parts.clone()));
    tracker.spawn(producers::run(parts.clone()));
}

impl TaskParts {
    /// Runs `task` every `interval`, starting after `delay`, until cancelled. A slow run delays the next one; runs
    /// never overlap.
    async fn every<F: Future<Output = ()>>(&self, delay: Duration, interval: Duration, mut task: impl FnMut() -> F) {
        let start = tokio::time::Instant::now() + delay;
        let mut ticks = tokio::time::interval_at(start, interval.max(Duration::from_millis(1)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = self.cancel.cancelled() => return,
                _ = ticks.tick() => task().await,
            }
        }
    }

    /// Sleeps on a blocking thread. Returns early at shutdown, and immediately if blocking work runs inline.
    fn pause(&self, time: Duration) {
        let Ok(runtime) = Handle::try_current() else { return };
        if self.offload == Offload::Threads {
            let cancelled = self.cancel.cancelled();
            // Timeout and shutdown are treated alike.
            let _ = runtime.block_on(tokio::time::timeout(time, cancelled));
        }
    }

    /// Iterates over the partitions, skipping each whose disk hangs when its turn comes.
    fn responsive_partitions(&self) -> impl Iterator<Item = Arc<Partition>> + use<> {
        self.partitions.all().into_iter().filter(|partition| !partition.is_stalled())
    }

    /// Returns whether the node is shutting down, so that the current run should end early.
    fn stopping(&self) -> bool {
        self.cancel.is_cancelled()
    }
}
