//! Log and directory maintenance, about once per second: free space checks, checkpoints, removal of deleted segments
//! and logs, the journals' file limits, `flush.ms`, and disk failure detection.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use goatq_storage::log_dir::{LogDir, MaintenanceError};

use super::TaskParts;
use crate::telemetry::health::Phase;

/// The maximum interval; `log.flush.scheduler.interval.ms` may shorten it.
const INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(parts: TaskParts) {
    let interval = parts.config.current().log.flush_scheduler_interval.min(INTERVAL);
    let reported = AtomicUsize::new(0);
    parts.every(interval, interval, || run_once(&parts, &reported)).await;
}

/// Runs one maintenance pass. `reported` is the number of failed directories already reported.
async fn run_once(parts: &TaskParts, reported: &AtomicUsize) {
    let work = parts.clone();
    parts.offload.run(move || maintain_all(&work)).await;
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

fn maintain_all(parts: &TaskParts) {
    let now_ms = parts.clock.wall_ms();
    let journal_files = journal_files(parts);
    for dir in parts.dirs.iter().filter(|dir| !dir.health().is_poisoned()) {
        if let Some(journal) = dir.commit().journal() {
            journal.allow_files(journal_files);
        }
        maintain(dir, now_ms);
    }
    for partition in parts.partitions.all() {
        let log = partition.log();
        if log.flush_needed(now_ms) {
            log.flush();
        }
        if let Err(error) = log.purge(now_ms) {
            tracing::warn!(log = log.name(), %error, "failed to remove the files of deleted segments");
        }
    }
}

/// Returns each data directory's share of the file descriptors that connections leave unused.
fn journal_files(parts: &TaskParts) -> usize {
    let unused = parts.config.machine().shared_descriptors().saturating_sub(parts.metrics.network.connections());
    unused / (parts.dirs.len() - usize::from(!parts.metadata_has_partitions)).max(1)
}

fn maintain(dir: &LogDir, now_ms: i64) {
    match dir.maintain(now_ms) {
        Ok(()) | Err(MaintenanceError::Poisoned) => {}
        Err(error) => tracing::warn!(dir = %dir.path().display(), %error, "log directory maintenance failed; retrying"),
    }
}
