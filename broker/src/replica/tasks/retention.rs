//! Deletes segments that exceed the time or size retention, every `log.retention.check.interval.ms`.

use super::TaskParts;

pub(super) async fn run(parts: TaskParts) {
    let config = parts.config.current();
    let (delay, interval) = (config.log.initial_task_delay, config.log.retention_check_interval);
    parts.every(delay, interval, || run_once(&parts)).await;
}

async fn run_once(parts: &TaskParts) {
    let work = parts.clone();
    let (segments, bytes) = parts.offload.run(move || retain(&work)).await;
    if segments > 0 {
        tracing::info!(segments, bytes, "retention deleted segments");
    }
}

fn retain(parts: &TaskParts) -> (usize, u64) {
    let now_ms = parts.clock.wall_ms();
    let (mut segments, mut bytes) = (0, 0);
    for partition in parts.partitions.all() {
        if parts.stopping() {
            break;
        }
        partition.expire_message_ids(now_ms);
        // The tiering task moves the start of a tiered log.
        let limit = match partition.is_tiered() {
            true => Ok(partition.local_start_offset()),
            false => partition.retention_limit(now_ms, || parts.stopping()),
        };
        match limit.and_then(|limit| partition.log().retain(now_ms, limit)) {
            Ok(removed) => {
                if removed.segments > 0 {
                    partition.nudge_readers();
                }
                segments += removed.segments;
                bytes += removed.bytes;
            }
            Err(error) => {
                tracing::warn!(log = partition.log().name(), %error, "failed to apply log retention; retrying at the next check")
            }
        }
        if let Err(error) = partition.log().expire_truncated() {
            tracing::warn!(log = partition.log().name(), %error, "cannot remove expired copies of truncated records");
        }
    }
    (segments, bytes)
}
