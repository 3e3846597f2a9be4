//! Expires the state of producers that have not written for `producer.id.expiration.ms`.

use super::TaskParts;

pub(super) async fn run(parts: TaskParts) {
    let interval = parts.config.current().producers.id_expiration_check_interval;
    parts.every(interval, interval, || run_once(&parts)).await;
}

async fn run_once(parts: &TaskParts) {
    let Some(now_ms) = parts.clock.deletion_ms() else { return };
    let partitions = parts.responsive_partitions();
    let expire = move || partitions.map(|partition| partition.log().expire_producers(now_ms)).sum();
    let expired: usize = parts.offload.run(expire).await;
    if expired > 0 {
        tracing::debug!(expired, "expired idle producer ids");
    }
}
