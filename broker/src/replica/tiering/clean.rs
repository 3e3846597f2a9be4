//! Deletes expired objects, the leftovers of failed uploads, and the objects of removed topics.
//!
//! No rule depends on a clock. Objects of a topic that the metadata does not know are left alone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryStreamExt;
use goatq_controller::decide::remote::{RemoteLogError, RemoveRemoteLogs};
use goatq_protocol::Uuid;
use tokio::time::{Instant, sleep};

use super::{ReplicaTask, Result, TierError, Tiering};
use crate::objects::{Key, Layout};
use crate::remote::ObjectId;

/// Task intervals between listings of a partition whose log start offset does not move.
const IDLE_INTERVALS: u32 = 120;
/// A partition waits one more task interval between listings for this many objects, which bounds their cost.
const OBJECTS_PER_INTERVAL: u32 = 500;
/// Deletions in flight for a removed topic.
const MAX_DELETES: usize = 8;

/// A partition's last complete clean-up.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cleaned {
    at: Instant,
    /// The manifest's start offset, and whether it was empty.
    start: (i64, bool),
    revision: i64,
    objects: u32,
    /// Whether it left an object that an upload could still record.
    undecided: bool,
}

impl Cleaned {
    fn is_outdated(&self, now: &Self, interval: Duration) -> bool {
        let has_garbage = self.start != now.start || ((self.undecided || now.start.1) && self.revision != now.revision);
        let intervals = self.objects / OBJECTS_PER_INTERVAL + if has_garbage { 0 } else { IDLE_INTERVALS };
        now.at - self.at >= interval.saturating_mul(intervals)
    }
}

impl Tiering {
    /// Deletes the objects of a partition that its manifest does not list and never can.
    pub(super) async fn clean_partition(&self, task: &ReplicaTask, last: &mut Option<Cleaned>) -> Result<()> {
        let Some(remote) = task.partition.remote() else { return Ok(()) };
        let manifest = &remote.manifest;
        let (start, revision) = ((manifest.start_offset, manifest.entries.is_empty()), manifest.revision);
        let mut cleaned = Cleaned { at: Instant::now(), start, revision, objects: 0, undecided: false };
        let is_due = last.is_none_or(|last| last.is_outdated(&cleaned, self.state.task_interval));
        if !is_due || revision == 0 || !self.store.is_configured() {
            return Ok(());
        }
        let Some(_permit) = task.stop.run_until_cancelled(self.state.listings.acquire()).await else { return Ok(()) };
        // A node that `cluster recover` has left behind has a manifest of another history.
        match self.change(&task.partition, task.leader_epoch, 0, None).await {
            Err(TierError::Rejected(RemoteLogError::Disabled)) => {}
            confirmed => confirmed?,
        }
        let mut objects = self.store.bucket()?.list(&remote.layout.partition(manifest.topic_id, manifest.partition_id));
        while let Some(object) = objects.try_next().await? {
            let Some(id) = ObjectId::parse(&remote.layout, &object.key) else { continue };
            if id.revision() >= revision {
                cleaned.undecided = true;
            } else if remote.lists(id).await? {
                cleaned.objects = cleaned.objects.saturating_add(1);
            } else {
                self.delete_object(&object.key).await?;
            }
        }
        *last = Some(cleaned);
        Ok(())
    }

    async fn delete_object(&self, key: &Key) -> Result<()> {
        self.store.bucket()?.delete(key).await?;
        self.store.deleted_objects.add(1);
        Ok(())
    }

    /// Deletes the objects of removed topics while this is the live broker with the lowest id.
    pub(super) async fn clean_removed_topics(self: Arc<Self>) {
        loop {
            let image = self.applied.image();
            let is_responsible = image.brokers.unfenced().map(|broker| broker.id).min() == Some(self.node_id);
            let removed = image.topics.remote_logs().iter().filter(|manifest| is_responsible && manifest.topic_removed);
            let topics: BTreeSet<Uuid> = removed.map(|manifest| manifest.topic_id).collect();
            let layout = Layout::tiered(&image.cluster_id);
            drop(image);
            // Uploads that were in flight end meanwhile.
            sleep(self.state.task_interval).await;
            for topic_id in topics {
                match self.clean_topic(&layout, topic_id).await {
                    Ok(()) => tracing::info!(%topic_id, "deleted the remote objects of a deleted topic"),
                    Err(error) => {
                        self.store.errors.add(1);
                        tracing::warn!(%topic_id, %error, "failed to delete the remote objects of a deleted topic; retrying");
                    }
                }
            }
        }
    }

    async fn clean_topic(&self, layout: &Layout, topic_id: Uuid) -> Result<()> {
        let objects = self.store.bucket()?.list(&layout.topic(topic_id)).err_into::<TierError>();
        let deletions = objects.try_for_each_concurrent(MAX_DELETES, |object| async move {
            if ObjectId::parse(layout, &object.key).is_some() { self.delete_object(&object.key).await } else { Ok(()) }
        });
        futures_util::FutureExt::boxed(deletions).await?;
        Ok(self.controller.submit(RemoveRemoteLogs { topic_id }).await?)
    }
}
