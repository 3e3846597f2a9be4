//! Expires the state of producers that have not written for `producer.id.expiration.ms`, and evicts it earlier when the
//! node is short of memory for it.

use std::sync::Arc;
use std::time::Duration;

use goatq_partition::ProducerMemory;

use super::TaskParts;

const TICK: Duration = Duration::from_secs(1);

pub(super) async fn run(parts: TaskParts) {
    let interval = parts.config.current().producers.id_expiration_check_interval;
    let memory = parts.dirs.iter().find_map(|dir| ProducerMemory::of(dir.resources())).unwrap_or_default();
    let started = parts.clock.monotonic();
    let expiry = parts.every(interval, interval, || expire(&parts, memory.clone()));
    let eviction = parts.every(TICK, TICK, || evict(&parts, memory.clone(), started));
    tokio::join!(expiry, eviction);
}

async fn evict(parts: &TaskParts, memory: Arc<ProducerMemory>, started: Duration) {
    if memory.tick(parts.clock.monotonic().saturating_sub(started).as_secs()) {
        parts.offload.run(move || memory.evict()).await;
    }
}

async fn expire(parts: &TaskParts, memory: Arc<ProducerMemory>) {
    let now_ms = parts.clock.deletion_ms();
    let partitions = parts.responsive_partitions();
    let expire = move || {
        memory.forget_unused();
        let mut expired = 0;
        for partition in partitions {
            partition.expire_producer_notes();
            expired += now_ms.map_or(0, |now_ms| partition.log().expire_producers(now_ms));
        }
        expired
    };
    let expired: usize = parts.offload.run(expire).await;
    if expired > 0 {
        tracing::debug!(expired, "expired idle producer ids");
    }
}
