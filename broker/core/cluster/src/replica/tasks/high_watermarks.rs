//! Checkpoints high watermarks, so that a restarted node knows them before it contacts other replicas.

use std::sync::Arc;

use goatq_partition::PartitionRegistry;
use goatq_storage::log_dir::LogDir;

use super::TaskParts;

pub(super) async fn run(parts: TaskParts, dir: Arc<LogDir>) {
    let interval = parts.config.current().replication.checkpoint_interval;
    let mut last = None;
    parts
        .every(interval, interval, || {
            let current = Some(fingerprint(&parts.partitions));
            let has_changed = std::mem::replace(&mut last, current) != current;
            let partitions = parts.partitions.clone();
            let dir = dir.clone();
            let offload = parts.offload;
            async move {
                if has_changed {
                    // The table is locked while its file is written and synced.
                    offload.run(move || checkpoint(&partitions, std::iter::once(&*dir))).await;
                }
            }
        })
        .await;
}

/// Returns the count and the sum of the high watermarks. They only increase, so any change alters the result.
fn fingerprint(partitions: &PartitionRegistry) -> (usize, i64) {
    let all = partitions.snapshot();
    let replicated = all.iter().filter(|partition| partition.is_replicated());
    replicated.fold((0, 0), |(count, sum), partition| (count + 1, sum.wrapping_add(partition.durable_high_watermark())))
}

/// Records the high watermarks of replicated partitions. Unreplicated ones need no checkpoint, because all their
/// durable records are committed.
pub fn checkpoint<'a>(partitions: &PartitionRegistry, dirs: impl Iterator<Item = &'a LogDir>) {
    let all = partitions.snapshot();
    let replicated = all.iter().filter(|partition| partition.is_replicated());
    let known: Vec<_> = replicated.map(|partition| (partition.log(), partition.durable_high_watermark())).collect();
    for dir in dirs {
        let here = known.iter().filter(|(log, _)| log.dir().parent() == Some(dir.path()));
        dir.set_high_watermarks(here.map(|(log, high_watermark)| (log.name(), *high_watermark)));
    }
}
