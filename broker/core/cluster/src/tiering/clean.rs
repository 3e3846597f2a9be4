//! Deletes expired objects, the leftovers of failed uploads, and the objects of removed topics.
//!
//! No rule depends on a clock. Objects of a topic that the metadata does not know are left alone. Each batch of
//! deletions follows a check that the store is this cluster's alone.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use goatq_metadata::decide::remote::{RemoteLogError, RemoveRemoteLogs};
use goatq_objects::{Key, Layout, Listed, ObjectError};
use goatq_partition::remote::ObjectId;
use goatq_protocol::Uuid;
use tokio::time::{Instant, sleep};

use super::ledger::Verdict;
use super::{ReplicaTask, Result, TierError, Tiering};

/// Task intervals between listings of a partition whose log start offset does not move.
const IDLE_INTERVALS: u32 = 120;
/// A partition waits one more task interval between listings for this many objects, which bounds their cost.
const OBJECTS_PER_INTERVAL: u32 = 500;
/// Deletions in flight for a partition or a removed topic.
const MAX_DELETES: usize = 8;
/// Most deletions after one check of the store.
const BATCH: usize = 256;
/// Most deletions after one listing of a partition. The next listing finds the rest.
const MAX_GARBAGE: usize = 16_384;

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
        let start = (manifest.start_offset, manifest.entries.is_empty());
        let revision = manifest.revision;
        let mut cleaned = Cleaned { at: Instant::now(), start, revision, objects: 0, undecided: false };
        let is_due = last.is_none_or(|last| last.is_outdated(&cleaned, self.state.task_interval));
        if !is_due || task.partition.is_held(self.clock.monotonic()) || revision == 0 || !self.store.is_configured() {
            return Ok(());
        }
        self.check_worth_listing()?;
        let Some(_permit) = task.stop.run_until_cancelled(self.state.listings.acquire()).await else { return Ok(()) };
        // A node that `cluster recover` has left behind has a manifest of another history.
        match self.change(&task.partition, task.leader_epoch, 0, None).await {
            Err(TierError::Rejected(RemoteLogError::Disabled)) => {}
            confirmed => confirmed?,
        }
        let mut objects =
            self.list(&remote.layout, |layout| layout.partition(manifest.topic_id, manifest.partition_id)).await?;
        let mut garbage = Vec::new();
        let mut newest = 0;
        while let Some(object) = objects.try_next().await? {
            let Some(id) = ObjectId::parse(&remote.layout, &object.key) else { continue };
            newest = newest.max(id.revision());
            if id.revision() >= revision {
                cleaned.undecided = true;
            } else if remote.lists(id).await? {
                cleaned.objects = cleaned.objects.saturating_add(1);
            } else if garbage.len() < MAX_GARBAGE {
                garbage.push(object.key);
            }
        }
        if newest > revision {
            self.check_revision(task, newest).await?;
        }
        for batch in garbage.chunks(BATCH) {
            self.delete_batch(batch.to_vec()).await?;
        }
        if garbage.len() < MAX_GARBAGE {
            *last = Some(cleaned);
        }
        Ok(())
    }

    /// Lists the segments and the pages below a prefix.
    async fn list(
        &self,
        layout: &Layout,
        prefix: impl Fn(&Layout) -> Key,
    ) -> Result<BoxStream<'static, std::result::Result<Listed, ObjectError>>> {
        let bucket = self.store.bucket().await?;
        let segments = prefix(layout);
        let pages = prefix(&layout.pages());
        let objects = bucket.list(&segments);
        Ok(if pages == segments { objects } else { objects.chain(bucket.list(&pages)).boxed() })
    }

    /// Fails if the node already knows that it may delete nothing.
    fn check_worth_listing(&self) -> Result<()> {
        let is_owned = self.state.ownership.lock().verdict == Some(Verdict::Owned);
        if is_owned && !self.is_quiet(&self.local_ledger()?) { Ok(()) } else { Err(TierError::NotOwner) }
    }

    /// Fails if an object is for a revision that the manifest has not reached. Only another history can have written it.
    /// This finds copies that were made before the store had claims.
    async fn check_revision(&self, task: &ReplicaTask, revision: i64) -> Result<()> {
        let ledger = self.catch_up().await?;
        let image = self.applied.image();
        let manifest = image.topics.remote_logs().get(task.partition.topic_id(), task.partition.index());
        if ledger.settled > 0 || manifest.is_none_or(|manifest| manifest.topic_removed || manifest.revision >= revision)
        {
            return Ok(());
        }
        self.suspect(
            &ledger,
            &format!("the store has uploads of {:?} that are newer than the metadata", task.partition),
        )
    }

    async fn delete_batch(&self, keys: Vec<Key>) -> Result<()> {
        self.check_sole_owner().await?;
        let delete = |key: Key| async move { self.delete_object(&key).await };
        stream::iter(keys).map(Ok).try_for_each_concurrent(MAX_DELETES, delete).boxed().await
    }

    async fn delete_object(&self, key: &Key) -> Result<()> {
        self.store.bucket().await?.delete(key).await?;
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
                    Err(TierError::NotOwner) => break,
                    Err(error) => {
                        self.store.errors.add(1);
                        tracing::warn!(%topic_id, %error, "failed to delete the remote objects of a deleted topic; retrying");
                    }
                }
            }
        }
    }

    async fn clean_topic(&self, layout: &Layout, topic_id: Uuid) -> Result<()> {
        self.check_worth_listing()?;
        // The empty listing of another store must not pass for the end of the work.
        self.check_sole_owner().await?;
        let mut objects = self.list(layout, |layout| layout.topic(topic_id)).await?;
        let mut batch = Vec::new();
        while let Some(object) = objects.try_next().await? {
            batch.extend(ObjectId::parse(layout, &object.key).map(|_| object.key));
            if batch.len() == BATCH {
                self.delete_batch(std::mem::take(&mut batch)).await?;
            }
        }
        self.delete_batch(batch).await?;
        Ok(self.controller.submit(RemoveRemoteLogs { topic_id }).await?)
    }
}
