//! Compacts logs: the dirtiest first, `log.cleaner.threads` at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::broker::CleanerConfig;
use goatq_partition::Partition;
use goatq_protocol::Uuid;
use goatq_runtime::telemetry::metrics::logs::CleanerBacklog;
use goatq_storage::error::LogError;
use goatq_storage::log::{Cleanable, CompactOptions, Compacted};
use parking_lot::Mutex;

use super::TaskParts;

/// The work that the cleaner threads share.
#[derive(Default)]
struct Schedule {
    /// Names of logs that are being compacted.
    busy: BTreeSet<String>,
    /// What remains of the last search through all logs, dirtiest last. A search per log would take quadratic time.
    due: Vec<DueLog>,
}

struct DueLog {
    dirty_ratio: f64,
    topic_id: Uuid,
    index: i32,
}

pub(super) async fn run(parts: TaskParts) {
    *parts.metrics.logs.cleaner_ran_at.lock() = parts.clock.monotonic();
    let schedule = Arc::default();
    let delay = parts.config.current().log.initial_task_delay.min(parts.config.current().cleaner.backoff);
    tokio::select! {
        () = parts.cancel.cancelled() => return,
        () = tokio::time::sleep(delay) => {}
    }
    // The worker count is fixed at startup; the other cleaner settings are reread for each log.
    let workers = parts.config.current().cleaner.threads;
    let rate = Arc::new(Mutex::new(RateLimiter::new(f64::MAX, Duration::ZERO)));
    futures_util::future::join_all((0..workers).map(|worker| work(&parts, &schedule, &rate, worker as u64))).await;
}

async fn work(parts: &TaskParts, schedule: &Arc<Mutex<Schedule>>, rate: &Arc<Mutex<RateLimiter>>, worker: u64) {
    let mut round = worker;
    while !parts.stopping() {
        let cleaner = parts.config.current().cleaner.clone();
        let is_paused = parts.partitions.is_compaction_paused(parts.clock.monotonic());
        let next = if cleaner.enabled && !is_paused {
            let work = parts.clone();
            let schedule = schedule.clone();
            parts.offload.run(move || choose(&work, &schedule)).await
        } else {
            None
        };
        let backoff = cleaner.backoff.max(Duration::from_millis(10));
        let Some(partition) = next else {
            rest(parts, backoff).await;
            continue;
        };
        round = round.wrapping_add(1 << 32);
        let name = partition.log().name().to_owned();
        let first_dirty_offset = partition.log().first_dirty_offset();
        let work = parts.clone();
        let rate = rate.clone();
        let schedule = schedule.clone();
        let run = move || {
            let result = compact(&work, &partition, &cleaner, &rate, round);
            schedule.lock().busy.remove(partition.log().name());
            result
        };
        match parts.offload.run(run).await {
            Ok(done) if done.first_dirty_offset != first_dirty_offset => report(&name, &done),
            Ok(_) => {
                tracing::info!(log = name, "log compaction stopped early; the cleaner resumes after a backoff");
                rest(parts, backoff).await;
            }
            Err(error) => {
                tracing::warn!(log = name, %error, "log compaction failed; the cleaner resumes after a backoff");
                rest(parts, Duration::from_secs(15)).await;
            }
        }
    }
}

async fn rest(parts: &TaskParts, duration: Duration) {
    tokio::select! {
        () = parts.cancel.cancelled() => {}
        () = tokio::time::sleep(duration) => {}
    }
}

fn report(log: &str, done: &Compacted) {
    tracing::info!(
        log,
        bytes_before = done.bytes_before,
        bytes_after = done.bytes_after,
        records_before = done.records_before,
        records_after = done.records_after,
        clean_up_to = done.first_dirty_offset,
        "log compacted"
    );
}

/// Picks the next log that is due and not already being compacted, and marks it as busy. Blocks.
fn choose(parts: &TaskParts, schedule: &Mutex<Schedule>) -> Option<Arc<Partition>> {
    // The time decides when a tombstone goes and when a segment is old enough.
    let now_ms = parts.clock.retention_ms()?;
    let Schedule { busy, due } = &mut *schedule.lock();
    *parts.metrics.logs.cleaner_ran_at.lock() = parts.clock.monotonic();
    let cleanable = |partition: &Partition| {
        if partition.is_deleted() || busy.contains(partition.log().name()) {
            return None;
        }
        partition.log().cleanable(now_ms, partition.high_watermark())
    };
    let may_start = |partition: &Partition| !partition.defers_compaction(parts.clock.monotonic());
    let next = |due: &mut Vec<DueLog>| {
        let logs = std::iter::from_fn(|| due.pop());
        let mut partitions = logs.filter_map(|log| parts.partitions.get_by_id(log.topic_id, log.index));
        partitions.find(|partition| cleanable(partition).is_some_and(|log| log.due) && may_start(partition))
    };
    let partition = next(due).or_else(|| {
        let all = parts.partitions.snapshot();
        let compacted = all.iter().filter(|it| it.config().log.cleanup_policy.compact && !it.is_stalled());
        let mut backlog = CleanerBacklog::default();
        for partition in compacted {
            let Some(Cleanable { dirty_ratio, due: is_due }) = cleanable(partition) else { continue };
            backlog.max_dirty_ratio = backlog.max_dirty_ratio.max(dirty_ratio);
            if !is_due {
                continue;
            }
            let delay_ms = partition.log().compaction_delay_ms(now_ms, partition.high_watermark());
            backlog.max_delay_ms = backlog.max_delay_ms.max(delay_ms);
            if may_start(partition) {
                due.push(DueLog { dirty_ratio, topic_id: partition.topic_id(), index: partition.index() });
            }
        }
        *parts.metrics.logs.cleaner_backlog.lock() = backlog;
        due.sort_by(|a, b| a.dirty_ratio.total_cmp(&b.dirty_ratio));
        next(due)
    })?;
    busy.insert(partition.log().name().to_owned());
    Some(partition)
}

fn compact(
    parts: &TaskParts,
    partition: &Partition,
    cleaner: &CleanerConfig,
    rate: &Mutex<RateLimiter>,
    seed: u64,
) -> Result<Compacted, LogError> {
    let share = cleaner.dedupe_buffer_bytes as f64 / cleaner.threads.max(1) as f64;
    let map_bytes = (share * cleaner.load_factor) as usize;
    rate.lock().on_run_started(cleaner.max_bytes_per_second, parts.clock.monotonic());
    let mut throttle = |bytes: u64| {
        let pause = rate.lock().on_bytes(bytes, parts.clock.monotonic());
        if !pause.is_zero() && !parts.stopping() {
            parts.pause(pause);
        }
        !parts.stopping()
    };
    let options = CompactOptions {
        now_ms: parts.clock.retention_ms().unwrap_or_else(|| parts.clock.wall_ms()),
        high_watermark: partition.high_watermark(),
        map_bytes,
        seed,
        throttle: &mut throttle,
    };
    partition.record_compaction_start(parts.clock.wall_ms());
    // A replica that missed a tombstone would keep the key for ever. The ISR has all below the high watermark.
    let image = parts.controller.image();
    let assigned = image.topics.any_by_id(&partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
    let lacks_replica = assigned.is_none_or(|assigned| assigned.isr.len() < assigned.replicas.len());
    let delay_ms = if lacks_replica { None } else { parts.clock.deletion_delay_ms() };
    partition.log().compact_delayed(options, partition.config().max_message_bytes, delay_ms)
}

/// Limits the bytes per second of all cleaner threads together.
struct RateLimiter {
    limit: f64,
    start: Duration,
    bytes: f64,
}

/// Shorter pauses are deferred until they add up.
const MIN_PAUSE: Duration = Duration::from_millis(10);
/// Caps each pause so that it cannot delay shutdown for longer.
const MAX_PAUSE: Duration = Duration::from_secs(1);

impl RateLimiter {
    fn new(limit: f64, now: Duration) -> Self {
        Self { limit, start: now, bytes: 0.0 }
    }

    /// Idle time earns no credit, but what other threads owe stays.
    fn on_run_started(&mut self, limit: f64, now: Duration) {
        if limit != self.limit || self.on_bytes(0, now).is_zero() {
            *self = Self::new(limit, now);
        }
    }

    /// Records I/O and returns how long to pause before doing more.
    fn on_bytes(&mut self, bytes: u64, now: Duration) -> Duration {
        self.bytes += bytes as f64;
        let due = Duration::try_from_secs_f64(self.bytes / self.limit.max(1.0)).unwrap_or(MAX_PAUSE);
        let ahead = due.saturating_sub(now.saturating_sub(self.start));
        if ahead < MIN_PAUSE { Duration::ZERO } else { ahead.min(MAX_PAUSE) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_stays_below_the_limit() {
        let mut now = Duration::from_secs(5);
        let mut rate = RateLimiter::new(1_000_000.0, now);
        let begin = now;
        for _ in 0..50 {
            now += rate.on_bytes(100_000, now);
        }
        let elapsed = (now - begin).as_secs_f64();
        assert!((4.9..=5.1).contains(&elapsed), "{elapsed}");
        let mut unlimited = RateLimiter::new(f64::MAX, now);
        assert_eq!(unlimited.on_bytes(u64::MAX, now), Duration::ZERO);
        let mut slow = RateLimiter::new(1.0, now);
        assert_eq!(slow.on_bytes(1 << 40, now), MAX_PAUSE);
    }
}
