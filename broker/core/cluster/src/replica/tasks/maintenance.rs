//! Log and directory maintenance, about once per second: free space checks, checkpoints, removal of deleted segments
//! and logs, the journals' file limits, `flush.ms`, and disk failure detection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use goatq_config::machine::Machine;
use goatq_runtime::telemetry::health::Phase;
use goatq_runtime::telemetry::log_limiter::{SharedLogLimiter, log_limited};
use goatq_runtime::threads::offload::Offload;
use goatq_storage::log_dir::{LogDir, MaintenanceError};

use super::TaskParts;

/// The maximum interval; `log.flush.scheduler.interval.ms` may shorten it.
const INTERVAL: Duration = Duration::from_secs(1);

fn interval(parts: &TaskParts) -> Duration {
    parts.config.current().log.flush_scheduler_interval.min(INTERVAL)
}

/// Maintains one directory and its logs.
pub(super) async fn run(parts: TaskParts, dir: Arc<LogDir>) {
    let log_limiter = Arc::new(SharedLogLimiter::default());
    let run_once = || {
        let work = parts.clone();
        let dir = dir.clone();
        let log_limiter = log_limiter.clone();
        parts.offload.run(move || maintain(&work, &dir, &log_limiter))
    };
    parts.every(interval(&parts), interval(&parts), run_once).await;
}

/// Reports failed directories, and fails the node if it cannot continue without them.
pub(super) async fn watch_failures(parts: TaskParts) {
    let reported = AtomicUsize::new(0);
    parts.every(interval(&parts), interval(&parts), || async { check_failures(&parts, &reported) }).await;
}

/// `reported` is the number of failed directories already reported.
fn check_failures(parts: &TaskParts, reported: &AtomicUsize) {
    let failed: Vec<_> = parts.dirs.iter().filter(|dir| dir.health().is_poisoned()).collect();
    let Some(first) = failed.first() else { return };
    let describe_failure = |dir: &LogDir| {
        format!("log directory {}: {}", dir.path().display(), dir.health().poison_reason().unwrap_or("unknown"))
    };
    let data = parts.dirs.iter().filter(|dir| !Arc::ptr_eq(dir, &parts.metadata_dir));
    let is_last = failed.len() == parts.dirs.len() || (failed.len() == data.count() && !parts.metadata_has_partitions);
    // As in Kafka, the node continues on the remaining directories, and stops when the last one or the metadata
    // directory fails.
    if parts.metadata_dir.health().is_poisoned() || is_last {
        let cause = if parts.metadata_dir.health().is_poisoned() { &parts.metadata_dir } else { *first };
        parts.health.enter(Phase::Failed(describe_failure(cause)));
        return;
    }
    if reported.swap(failed.len(), Ordering::Relaxed) < failed.len() {
        for dir in failed {
            tracing::error!(failure = %describe_failure(dir), "log directory failed and is offline; continuing with the remaining directories");
        }
        parts.controller.want_heartbeat();
    }
}

fn maintain(parts: &TaskParts, dir: &LogDir, log_limiter: &SharedLogLimiter) {
    if dir.health().is_poisoned() {
        return;
    }
    let now_ms = parts.clock.wall_ms();
    if let Some(journal) = dir.commit().journal() {
        journal.allow_files(journal_files(parts));
    }
    dir.commit().configure_bypass(parts.config.current().log.journal_bypass);
    if let Some(error) = dir.maintain(now_ms).err().filter(|error| !matches!(error, MaintenanceError::Poisoned)) {
        log_limited!(log_limiter, warn, dir = %dir.path().display(), %error, "log directory maintenance failed; retrying");
    }
    for log in dir.active_logs() {
        if log.flush_needed(now_ms) {
            log.flush();
        }
        if let Err(error) = log.purge(now_ms) {
            log_limited!(log_limiter, warn, log = log.name(), %error, "failed to remove the files of deleted segments");
        }
    }
}

/// Returns each data directory's share of the file descriptors that connections leave unused.
fn journal_files(parts: &TaskParts) -> usize {
    let unused = parts.config.machine().shared_descriptors().saturating_sub(parts.metrics.network.connections());
    unused / (parts.dirs.len() - usize::from(!parts.metadata_has_partitions)).max(1)
}

/// Gives each directory its share of the available memory beyond a quarter of all, which is negative under pressure.
///
/// It is a task of its own that abandons its read at a stop, because lxcfs serves `/proc/meminfo` and can hang.
pub(super) async fn share_spare_memory(parts: TaskParts) {
    let caching = || parts.dirs.iter().filter(|dir| dir.resources().cache_bytes() > 0);
    let share = || async {
        if caching().next().is_none() {
            return;
        }
        let available = parts.cancel.run_until_cancelled(parts.offload.run(Machine::available_memory)).await;
        let Some(available) = available.flatten() else { return };
        let spare = available.cast_signed() - parts.config.machine().memory.cast_signed() / 4;
        let dirs = i64::try_from(parts.dirs.len()).unwrap_or(i64::MAX);
        caching().for_each(|dir| dir.resources().set_spare_memory(spare / dirs));
    };
    // A simulation must not depend on its host.
    if parts.offload == Offload::Threads {
        parts.every(interval(&parts), interval(&parts), share).await;
    }
}
