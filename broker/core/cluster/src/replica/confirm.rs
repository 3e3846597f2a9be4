//! Confirms that the local replicas have synced what was committed before commits began to need more syncs.
//!
//! See [`goatq_metadata::decide::syncs`].

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use goatq_controller::Controller;
use goatq_metadata::decide::MAX_PARTITIONS_PER_REQUEST;
use goatq_metadata::decide::syncs::{ConfirmSyncs, SyncedReplica};
use goatq_metadata::durability::Marks;
use goatq_metadata::image::MetadataImage;
use goatq_partition::PartitionRegistry;
use goatq_protocol::PartitionId;
use goatq_runtime::backoff::ExponentialBackoff;
use goatq_runtime::threads::offload::Offload;
use goatq_storage::config::Durability;
use tokio::time::sleep;

use crate::lifecycle::Registration;
use crate::metadata::applied::AppliedMetadata;

/// The time between two looks at the marks and the logs.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::from_millis(50, 500);

/// The offset up to which each log must sync, by partition and by the partition epoch of the change. It has none until
/// the partition has applied the change.
type Targets = BTreeMap<(PartitionId, i32), Option<i64>>;

/// The task that syncs the logs and tells the controller.
pub struct SyncConfirmer {
    pub node_id: i32,
    pub controller: Controller,
    pub registration: Registration,
    pub applied: AppliedMetadata,
    pub partitions: Arc<PartitionRegistry>,
    pub offload: Offload,
}

impl SyncConfirmer {
    /// Runs until the node stops applying metadata.
    pub fn run(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut images = self.applied.watch();
            let mut targets = Targets::new();
            let mut backoff = BACKOFF;
            loop {
                let image = images.borrow_and_update().clone();
                let known = std::mem::take(&mut targets);
                if Marks::partitions(&image).next().is_some() {
                    let confirmer = self.clone();
                    let (next, synced) = self.offload.run(move || confirmer.look(&image, &known)).await;
                    targets = next;
                    self.confirm(synced).await;
                    sleep(backoff.next_delay()).await;
                }
                if targets.is_empty() {
                    backoff.reset();
                    if images.changed().await.is_err() {
                        return;
                    }
                }
            }
        })
    }

    /// Returns the changes that this node has to confirm, and those for which it has synced. Blocks.
    fn look(&self, image: &MetadataImage, known: &Targets) -> (Targets, Vec<SyncedReplica>) {
        let mut targets = Targets::new();
        let mut synced = Vec::new();
        for key @ (topic_id, index) in Marks::partitions(image) {
            let Some(assigned) = image.topics.any_by_id(&topic_id).and_then(|it| it.partition(index)) else { continue };
            let Some(changed_in) = Marks::of(image, key).change_to_confirm(assigned, self.node_id) else { continue };
            let target = targets.entry((key, changed_in)).or_insert(known.get(&(key, changed_in)).copied().flatten());
            let Some(partition) = self.partitions.any_by_id(topic_id, index) else { continue };
            if partition.is_failed() || partition.is_stalled() || !partition.has_applied(assigned) {
                continue;
            }
            let log = partition.log();
            if log.config().durability != Durability::Fsync {
                continue;
            }
            let end = log.log_end_offset();
            if log.synced_end() >= end.min(*target.get_or_insert(end)) {
                synced.push(SyncedReplica { topic_id, partition: index, changed_in });
            } else {
                log.flush();
            }
        }
        (targets, synced)
    }

    async fn confirm(&self, mut replicas: Vec<SyncedReplica>) {
        if replicas.is_empty() {
            return;
        }
        replicas.truncate(MAX_PARTITIONS_PER_REQUEST);
        let command = ConfirmSyncs { id: self.node_id, epoch: self.registration.epoch(), replicas };
        let result = self.controller.submit(command).await;
        if !matches!(result, Ok(Ok(()))) {
            tracing::info!(?result, "cannot confirm a change of the durability or the replicas; retrying");
        }
    }
}
