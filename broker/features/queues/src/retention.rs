//! Tells each replica of a queue topic which records its queues have not finished, so that retention spares them.
//!
//! The share coordinators know. While one of them does not respond, the replicas keep what they last had to keep.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use goatq_config::queue::{GroupQueue, registry};
use goatq_coordinator::share::error::ShareStateError;
use goatq_metadata::decide::undelete::is_in_grace;
use goatq_metadata::image::MetadataImage;
use goatq_partition::queue::{Backlogs, Needed};
use goatq_partition::{Partition, PartitionRegistry};
use goatq_protocol::Uuid;
use goatq_rpc::list_share_partitions::ListedSharePartition;
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::Shares;
use super::scheduler::ledger::Ledger;
use super::survey::key_of;

/// The queues that keep their jobs in one partition. A plain share group that a user has left behind keeps nothing.
struct Keepers<'a> {
    started: Vec<&'a ListedSharePartition>,
    /// Whether a registered queue has yet to start, and may need every record.
    is_pending: bool,
}

/// Returns the replicas of queue topics, each with its high watermark before the coordinators are asked.
pub(crate) fn queue_replicas(partitions: &PartitionRegistry) -> Vec<(Arc<Partition>, i64)> {
    let replicas = partitions.all().into_iter().filter(|it| it.queue_config().is_some() && !it.is_stalled());
    replicas.map(|partition| (partition.clone(), partition.high_watermark())).collect()
}

/// All share partitions of this broker's replicas.
pub(crate) struct Readers<'a> {
    image: &'a MetadataImage,
    listed: BTreeMap<(Uuid, i32), Vec<&'a ListedSharePartition>>,
    registered: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> Readers<'a> {
    pub(crate) fn new(image: &'a MetadataImage, all: &'a [ListedSharePartition]) -> Self {
        let mut listed: BTreeMap<_, Vec<_>> = BTreeMap::new();
        all.iter().for_each(|it| listed.entry((it.topic, it.partition)).or_default().push(it));
        Self { image, listed, registered: registry::all(image).map(|(group, topic)| (topic, group)).collect() }
    }

    /// Returns `None` for a deleted topic, whose share partitions are not listed.
    fn keepers(&self, partition: &Partition) -> Option<Keepers<'a>> {
        let topic = &*self.image.topics.by_id(&partition.topic_id())?.name;
        let listed = self.listed.get(&(partition.topic_id(), partition.index())).into_iter().flatten().copied();
        let started: Vec<_> =
            listed.filter(|it| it.start_offset >= 0 && !GroupQueue::of(self.image, &it.group).is_plain()).collect();
        let mut registered = self.registered.range((topic, "")..).take_while(|(name, _)| *name == topic);
        let is_pending = registered.any(|(_, group)| started.iter().all(|it| it.group != *group));
        Some(Keepers { started, is_pending })
    }

    /// Tells each replica where the unfinished records begin.
    pub(crate) fn publish(&self, replicas: &[(Arc<Partition>, i64)]) {
        for (partition, high_watermark) in replicas {
            if let Some(Keepers { started, is_pending }) = self.keepers(partition) {
                let starts = started.iter().map(|it| it.start_offset).chain(is_pending.then_some(0));
                let has_queue = is_pending || !started.is_empty();
                partition.set_needed(Needed { from: starts.fold(*high_watermark, i64::min), has_queue });
            }
        }
    }
}

struct Ledgers(Vec<Ledger>);

impl Backlogs for Ledgers {
    fn contains(&self, offset: i64) -> bool {
        self.0.iter().any(|ledger| ledger.is_needed(offset))
    }

    fn count(&self, offsets: &Range<i64>) -> i64 {
        self.0.iter().map(|ledger| ledger.count_needed(offsets)).sum()
    }
}

impl Shares {
    /// Frees the finished records that an old job keeps retention from deleting, every retention check.
    pub(crate) async fn reclaim_periodically(&self, partitions: &PartitionRegistry) {
        loop {
            tokio::time::sleep(self.config.current().log.retention_check_interval).await;
            let (image, mut held) = (self.images.borrow().clone(), queue_replicas(partitions));
            held.retain(|(partition, _)| partition.is_retention_held() && !partition.is_tiered());
            if held.is_empty() {
                continue;
            }
            let (listed, true) = self.coordinator.list_hosted().await else { continue };
            let readers = Readers::new(&image, &listed);
            // A hold that no job causes any more needs no rewrite.
            readers.publish(&held);
            for (partition, _) in held {
                let Some(keepers) = readers.keepers(&partition).filter(|it| !it.is_pending) else { continue };
                let ledgers = match self.ledgers(&keepers).await {
                    Ok(ledgers) => ledgers,
                    Err(error) => {
                        tracing::debug!(?partition, %error, "failed to read the state of a queue; retrying");
                        continue;
                    }
                };
                // A queue that was created meanwhile is not among the keepers.
                if registry::all(&self.images.borrow().clone()).eq(registry::all(&image)) {
                    self.reclaim(&image, partition, ledgers).await;
                }
            }
        }
    }

    async fn ledgers(&self, keepers: &Keepers<'_>) -> Result<Ledgers, ShareStateError> {
        let mut ledgers = Vec::new();
        for listed in &keepers.started {
            ledgers.push(self.peek(key_of(listed)).await?.ok_or(ShareStateError::Loading)?);
        }
        Ok(Ledgers(ledgers))
    }

    async fn reclaim(&self, image: &MetadataImage, partition: Arc<Partition>, ledgers: Ledgers) {
        let Some(now_ms) = self.clock.deletion_ms() else { return };
        if is_in_grace(image, partition.topic_id(), now_ms) || partition.defers_compaction(self.clock.monotonic()) {
            return;
        }
        let replica = partition.clone();
        let cancel = self.cancel.clone();
        match self.offload.run(move || replica.reclaim(&ledgers, now_ms, &|| cancel.is_cancelled())).await {
            Ok(0) => {}
            Ok(bytes) => tracing::info!(?partition, bytes, "retention removed finished records behind a waiting job"),
            Err(error) => {
                log_limited!(partition.log_limiter, warn, ?partition, %error, "failed to remove finished records; retrying at the next retention check");
            }
        }
    }
}
