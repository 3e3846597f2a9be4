//! Deletes segments that exceed the time or size retention, every `log.retention.check.interval.ms`.

use goatq_metadata::decide::undelete::is_in_grace;
use goatq_partition::Partition;
use goatq_storage::error::LogError;

use super::TaskParts;

pub(super) async fn run(parts: TaskParts) {
    let config = parts.config.current();
    let delay = config.log.initial_task_delay;
    let interval = config.log.retention_check_interval;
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
    let deletion_ms = parts.clock.retention_ms();
    let now_ms = deletion_ms.unwrap_or_else(|| parts.clock.wall_ms());
    let mut segments = 0;
    let mut bytes = 0;
    for partition in parts.responsive_partitions() {
        if parts.stopping() {
            break;
        }
        if deletion_ms.is_some() {
            partition.expire_message_ids(now_ms);
        }
        let ignores_time =
            deletion_ms.is_none() || is_in_grace(&parts.controller.image(), partition.topic_id(), now_ms);
        // The tiering task moves the start of a tiered log.
        let limit = match partition.is_tiered() {
            true => Ok(partition.local_start_offset()),
            false if ignores_time => size_limit(&partition, now_ms),
            false => partition.retention_limit(now_ms, || parts.stopping()),
        };
        let limit = limit.map(|limit| limit.min(partition.apply_holds(parts.clock.monotonic())));
        match limit.and_then(|limit| partition.log().retain(now_ms, limit)) {
            Ok(removed) => {
                if removed.segments > 0 {
                    partition.nudge_readers();
                }
                segments += removed.segments;
                bytes += removed.bytes;
            }
            // The replica has been deleted or moved meanwhile.
            Err(LogError::Closed) => continue,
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

/// Returns the offset below which retention deletes whatever the time is. A queue keeps its delayed records even above
/// `retention.bytes`, and only the time tells which those are.
fn size_limit(partition: &Partition, now_ms: i64) -> Result<i64, LogError> {
    let bytes = if partition.queue_config().is_some() { -1 } else { partition.config().log.retention_bytes };
    partition.log().expired_end(-1, bytes, now_ms, partition.high_watermark())
}
