//! Decides what a new backup takes over from the newest one and from an interrupted one.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_protocol::{PartitionId, Uuid};

use super::copy::Job;
use super::index::{Root, shard_of};
use super::manifest::{Manifest, PartitionCopy};
use super::pages::PAGE_ENTRIES;
use super::repository::{Repository, if_intact};

/// About how many requests a backup spends on checking that the objects it inherits exist. The next one continues.
const CHECK_REQUESTS: u64 = 5_000;

/// The newest readable backup.
pub(super) struct Previous {
    /// With its catalog, but without its copies.
    pub(super) head: Manifest,
    /// Without those of damaged shards.
    pub(super) copies: BTreeMap<PartitionId, PartitionCopy>,
    /// Whether the new backup may share its objects.
    pub(super) is_parent: bool,
}

impl Previous {
    pub(super) fn root(&self) -> Option<&Root> {
        self.head.root.as_ref()
    }

    /// Returns whether the cluster has recorded this backup, and has not gone back since.
    pub(super) fn is_remembered(&self, series: Option<&BTreeMap<Uuid, i64>>) -> Option<bool> {
        let root = self.root()?;
        Some(series.and_then(|series| series.get(&root.series)) >= Some(&root.announced_ms?))
    }

    /// Returns whether it has a topic that the cluster has too, but the new backup does not.
    pub(super) fn has_more_topics(&self, new: &Manifest, topic_ids: &BTreeSet<Uuid>) -> bool {
        let selected: BTreeSet<_> = new.topics.iter().map(|topic| topic.description.id).collect();
        self.head
            .user_topics()
            .map(|topic| &topic.description.id)
            .any(|id| topic_ids.contains(id) && !selected.contains(id))
    }

    /// Returns why the cluster as a whole does not continue this backup, if it does not.
    pub(super) fn discontinuity(
        &self,
        is_remembered: Option<bool>,
        topic_ids: &BTreeSet<Uuid>,
    ) -> Option<&'static str> {
        let topics = &self.head.topics;
        let has_none = !topics.is_empty() && topics.iter().all(|topic| !topic_ids.contains(&topic.description.id));
        match is_remembered {
            Some(false) => Some(
                "the cluster does not know that backup, so it was wiped, rolled back, or is a copy of the one that \
                 made it",
            ),
            None if has_none => Some("the cluster has none of its topics"),
            _ => None,
        }
    }
}

/// What a new backup has inherited.
#[derive(Default)]
pub(super) struct Inherited {
    /// The number of partitions that start afresh because an object is missing.
    pub(super) incomplete: usize,
    /// The jobs that continue an interrupted backup, by position.
    pub(super) resumed: BTreeSet<usize>,
    /// The shards of its checkpoint.
    pub(super) checkpoint_shards: Vec<Uuid>,
    /// A partition that ends before its copy does.
    pub(super) truncated: Option<String>,
    pub(super) next_check: u8,
}

impl Repository {
    pub(super) async fn previous(&self, full: bool, is_indexed: bool, parallel: usize) -> Result<Option<Previous>> {
        for (newer, id) in self.backups.keys().rev().enumerate() {
            let read = async { self.with_catalog(self.head(id).await?).await };
            let Some(mut head) = if_intact(read.await)? else { continue };
            let copies = self.take_copies(&mut head, parallel).await?;
            let is_parent = newer == 0 && !full && (is_indexed || head.root.is_none());
            return Ok(Some(Previous { head, copies, is_parent }));
        }
        Ok(None)
    }

    /// Returns the copies that are not in damaged shards.
    pub(super) async fn take_copies(
        &self,
        head: &mut Manifest,
        parallel: usize,
    ) -> Result<BTreeMap<PartitionId, PartitionCopy>> {
        let mut copies = BTreeMap::new();
        match &head.root {
            Some(root) => {
                let reads = stream::iter(root.shards.values()).map(|id| self.shard(*id, root.time_ms));
                let mut reads = reads.buffered(parallel);
                while let Some(read) = reads.next().await {
                    copies.extend(if_intact(read)?.unwrap_or_default());
                }
            }
            None => {
                for topic in &mut head.topics {
                    copies.extend((0..).map(|index| (topic.description.id, index)).zip(topic.partitions.drain(..)));
                }
            }
        }
        Ok(copies)
    }

    /// Fills a new manifest with the copies of the interrupted or else the previous backup whose objects still exist.
    pub(super) async fn inherit(
        &self,
        (manifest, jobs): (&mut Manifest, &mut [Job]),
        previous: Option<&Previous>,
        is_indexed: bool,
        parallel: usize,
    ) -> Result<Inherited> {
        let mut inherited = Inherited::default();
        let mut interrupted = BTreeMap::new();
        if let Some(mut old) = self.checkpoint().await? {
            inherited.checkpoint_shards.extend(old.root.iter().flat_map(|root| root.shards.values()));
            let is_usable = (old.full || !manifest.full) && (is_indexed || old.root.is_none());
            if is_usable && Some(old.id().as_str()) > self.newest().ok() {
                interrupted = self.take_copies(&mut old, parallel).await?;
            }
        }
        let mut retention = BTreeMap::new();
        for (old, topic) in previous.iter().flat_map(|old| old.head.topics.iter().map(|topic| (&old.head, topic))) {
            let configured = old.config(&topic.description, "delete.retention.ms").parse::<i64>();
            retention.insert(topic.description.id, configured.unwrap_or(0));
        }
        for (position, job) in jobs.iter_mut().enumerate() {
            job.delete_retention_ms = job.delete_retention_ms.min(*retention.get(&job.topic_id).unwrap_or(&i64::MAX));
            let complete = previous.and_then(|previous| previous.copies.get(&job.id()));
            if let Some(end) = complete.map(PartitionCopy::end_offset).filter(|end| *end > job.end) {
                let name = &job.name;
                let index = job.partition;
                let now = job.end;
                inherited.truncated.get_or_insert(format!("partition {name}-{index} ended at {end}, and now at {now}"));
            }
            let resumed = interrupted.remove(&job.id()).inspect(|_| _ = inherited.resumed.insert(position));
            let old = resumed.or_else(|| complete.filter(|_| previous.is_some_and(|it| it.is_parent)).cloned());
            if let Some(old) = old.and_then(|old| old.reused(job.start..job.end, job.is_compacted, is_indexed)) {
                *job.copy_mut(manifest) = old;
            }
        }
        let first = previous.and_then(Previous::root).map(|root| root.next_check);
        let (shards, next_check) = shards_to_check(manifest, jobs, first);
        let is_due =
            |position, job: &Job| shards.contains(&shard_of(job.id())) || inherited.resumed.contains(&position);
        let due = jobs.iter().enumerate().filter(|(position, job)| is_due(*position, job)).map(|(_, job)| job);
        for job in self.incomplete(manifest, due.collect(), parallel).await? {
            inherited.incomplete += 1;
            *job.copy_mut(manifest) = PartitionCopy::empty(job.start, manifest.time_ms);
        }
        Ok(Inherited { next_check, ..inherited })
    }

    /// Returns the jobs whose copies refer to an object that does not exist.
    pub(super) async fn incomplete<'a>(
        &self,
        manifest: &Manifest,
        jobs: Vec<&'a Job>,
        parallel: usize,
    ) -> Result<Vec<&'a Job>> {
        let checks = stream::iter(jobs).map(async |job| {
            self.is_stored(job.id(), job.copy(manifest)).await.map(|is_stored| (!is_stored).then_some(job))
        });
        Ok(checks.buffered(parallel).try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    pub(super) async fn is_stored(&self, id: PartitionId, copy: &PartitionCopy) -> Result<bool> {
        if copy.segments.is_empty() {
            return Ok(true);
        }
        let Some(segments) = if_intact(self.segments_of(id, copy).await)? else { return Ok(false) };
        let mut missing: BTreeMap<_, _> = segments.iter().map(|it| (it.name(id), it.summary.seal.size)).collect();
        let mut objects = self.bucket.list(&self.partition_folder(id));
        while let Some(object) = objects.try_next().await? {
            if let Some(name) = self.layout.parse(&object.key).filter(|name| missing.get(name) == Some(&object.size)) {
                missing.remove(&name);
            }
        }
        Ok(missing.is_empty())
    }
}

/// Returns the shards that fit into [`CHECK_REQUESTS`] from `first` on, or else all, and the shard after them.
fn shards_to_check(manifest: &Manifest, jobs: &[Job], first: Option<u8>) -> (BTreeSet<u8>, u8) {
    let mut requests = [0; 256];
    let mut shards = BTreeSet::new();
    let mut spent = 0;
    for job in jobs {
        let segments = job.copy(manifest).segment_count();
        requests[usize::from(shard_of(job.id()))] += segments.div_ceil(PAGE_ENTRIES as u64);
    }
    let mut shard = first.unwrap_or(0);
    while (first.is_none() || spent < CHECK_REQUESTS) && shards.insert(shard) {
        spent += requests[usize::from(shard)];
        shard = shard.wrapping_add(1);
    }
    (shards, shard)
}
