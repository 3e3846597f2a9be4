//! Creates a backup: fixes its time and end offsets, copies what the last one lacks, and writes the manifest.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{sleep, timeout};

use super::calls::{Leaders, maybe_stale};
use super::copy::{Copier, Job};
use super::manifest::{Manifest, Overview, PartitionCopy, Segment, TopicCopy, holds_offsets};
use super::repository::{Repository, if_intact};
use super::{Meter, Part, Selection, failed, not_found, transient};
use crate::admin::offsets::Position;
use crate::admin::{Admin, Result, Target};
use crate::api::backup::wire::{BackupCall, ClusterDescription, Settled};
use crate::objects::{Bucket, Listed, SegmentName};

/// How often a running backup records its progress.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// How often it renews the pause of compaction, and how long it waits for a broker then.
const PAUSE_INTERVAL: Duration = Duration::from_secs(3);

pub(crate) struct CreateOptions {
    pub(crate) selection: Selection,
    /// Reuse no segment of an earlier backup.
    pub(crate) full: bool,
    pub(crate) parallel: usize,
}

#[derive(Debug, Serialize)]
pub(crate) struct Created {
    #[serde(flatten)]
    pub(crate) backup: Overview,
    pub(crate) copied_bytes: u64,
    pub(crate) warnings: Vec<String>,
}

/// Runs `background` until `work` completes.
async fn alongside<T>(work: impl Future<Output = T>, background: impl Future<Output = Infallible>) -> T {
    tokio::select! {
        result = work => result,
        never = background => match never {},
    }
}

fn is_stored(stored: &BTreeMap<SegmentName, Listed>, name: SegmentName, segment: &Segment) -> bool {
    stored.get(&name).is_some_and(|object| object.size == segment.summary.seal.size)
}

impl Admin {
    pub(crate) async fn create_backup(
        &self,
        bucket: &Bucket,
        options: &CreateOptions,
        meter: &Meter,
    ) -> Result<Created> {
        self.require_backups().await?;
        let repository = &Repository::open(bucket, &self.cluster().await?.id).await?;
        let planning = async {
            let (mut manifest, jobs) = self.plan_backup(repository, options).await?;
            repository.reuse(&mut manifest, &jobs).await.map(|()| (manifest, jobs))
        };
        let (manifest, jobs) = alongside(planning, self.keep_compaction_paused()).await?;
        meter.total.set(jobs.iter().map(|job| job.end.abs_diff(job.copy(&manifest).end_offset())).sum());
        let manifest = RefCell::new(manifest);
        let copier = Copier { admin: self, leaders: Leaders::new(self), repository, manifest: &manifest, meter };
        let deleted = RefCell::new(BTreeSet::new());
        let copy = async |job: &Job| {
            if deleted.borrow().contains(&job.name) {
                return Ok(());
            }
            let result = copier.copy(job).await;
            if result.is_err() && copier.leaders.is_deleted(&job.name, job.topic_id).await {
                deleted.borrow_mut().insert(job.name.clone());
                return Ok(());
            }
            result
        };
        let copy_all = |compacted: bool| {
            let jobs = jobs.iter().filter(move |job| job.is_compacted == compacted);
            stream::iter(jobs).map(Ok).try_for_each_concurrent(options.parallel, &copy)
        };
        // A checkpoint only saves work, so its failure is no error.
        let checkpoint = async || drop(bucket.put_document(&repository.checkpoint_key(), &manifest).await);
        let copying = async {
            alongside(copy_all(true), self.keep_compaction_paused()).await?;
            copy_all(false).await
        };
        let checkpoints = async {
            loop {
                sleep(CHECKPOINT_INTERVAL).await;
                checkpoint().await;
            }
        };
        if let Err(error) = alongside(copying, checkpoints).await {
            checkpoint().await;
            return Err(error);
        }
        let (mut manifest, deleted) = (manifest.into_inner(), deleted.into_inner());
        manifest.topics.retain(|topic| !deleted.contains(&topic.description.name));
        repository.publish(&manifest).await?;
        let warnings = deleted.iter().map(|name| format!("topic {name} was deleted during the backup and is left out"));
        Ok(Created { backup: manifest.overview(), copied_bytes: meter.bytes.get(), warnings: warnings.collect() })
    }

    async fn call_all_brokers<T: DeserializeOwned>(&self, call: &BackupCall) -> Result<Vec<T>> {
        let brokers = self.cluster().await?.live_brokers();
        try_join_all(brokers.into_iter().map(|id| self.backup_call(Target::Broker(id), call, Bytes::new()))).await
    }

    /// Otherwise a record after the backup's end could replace one that is not copied yet, and the key would be lost.
    async fn keep_compaction_paused(&self) -> Infallible {
        let mut brokers = Vec::new();
        loop {
            if let Ok(Ok(cluster)) = timeout(PAUSE_INTERVAL, self.try_cluster()).await {
                brokers = cluster.brokers;
            }
            let call = &BackupCall::PauseCompaction;
            let calls =
                brokers.iter().map(|broker| self.backup_call::<i64>(Target::Broker(broker.id), call, Bytes::new()));
            let _ = tokio::join!(timeout(PAUSE_INTERVAL, join_all(calls)), sleep(PAUSE_INTERVAL));
        }
    }

    /// Waits until every transaction that is decided by `time_ms` has all its markers. Returns a metadata index that
    /// covers their partitions.
    async fn settle(&self, time_ms: i64) -> Result<i64> {
        self.retrying(|| async {
            let brokers: Vec<Settled> = self.call_all_brokers(&BackupCall::Settle { time_ms }).await?;
            let shards: BTreeSet<_> = brokers.iter().flat_map(|broker| &broker.shards).collect();
            let newest = brokers.iter().max_by_key(|broker| broker.applied_index);
            let newest = newest.filter(|broker| broker.shard_count <= shards.len());
            newest.map(|broker| broker.applied_index).ok_or_else(|| transient("a transaction coordinator is offline"))
        })
        .await
    }

    /// Returns a manifest without segments, and what to copy.
    async fn plan_backup(&self, repository: &Repository, options: &CreateOptions) -> Result<(Manifest, Vec<Job>)> {
        let selection = &options.selection;
        // Read before the backup's time, so that no group is ahead of what its members have written.
        let share_offsets = if selection.has(Part::Offsets) { self.share_offsets().await? } else { BTreeMap::new() };
        let clocks: Vec<i64> = self.retrying(|| self.call_all_brokers(&BackupCall::PauseCompaction)).await?;
        let time_ms = clocks.into_iter().max().ok_or_else(|| failed("no broker is available"))?;
        let applied_index = self.settle(time_ms).await?;
        let describe = || async {
            let mut cluster: ClusterDescription = self.backup_call_any(&BackupCall::Describe { applied_index }).await?;
            if let Some(pattern) = selection.unmatched(cluster.topics.iter().map(|topic| topic.name.as_str())) {
                return Err(not_found(format!("no topic matches {pattern}")));
            }
            cluster.topics.retain(|topic| match holds_offsets(topic) {
                true => selection.has(Part::Offsets),
                false => selection.has_topic(&topic.name),
            });
            let indexes = |count| (0..).take(count).collect();
            let wanted = cluster.topics.iter().map(|topic| (topic.name.clone(), indexes(topic.leader_epochs.len())));
            let located = self.locate(&wanted.collect(), Position::End, false).await.map_err(maybe_stale)?;
            Ok((cluster, located))
        };
        let (ClusterDescription { topics, topic_defaults, settings }, located) = self.retrying(describe).await?;
        let located: BTreeMap<_, _> = located.iter().map(|log| ((log.topic.as_str(), log.partition), log)).collect();
        let mut manifest = Manifest {
            cluster_id: repository.cluster_id.clone(),
            time_ms,
            full: options.full,
            topics: Vec::new(),
            topic_defaults,
            share_offsets,
            settings: selection.filter(settings),
        };
        let mut jobs = Vec::new();
        for description in topics {
            let (name, mut partitions) = (description.name.as_str(), Vec::new());
            for (partition, &leader_epoch) in (0..).zip(&description.leader_epochs) {
                let log = located.get(&(name, partition)).ok_or_else(|| failed(format!("{name} has no offsets")))?;
                partitions.push(PartitionCopy::empty(log.start, time_ms));
                jobs.push(Job {
                    topic: manifest.topics.len(),
                    name: name.to_owned(),
                    topic_id: description.id,
                    partition,
                    leader_epoch,
                    end: log.end,
                    is_compacted: manifest.config(&description, "cleanup.policy").to_lowercase().contains("compact"),
                    delete_retention_ms: manifest.config(&description, "delete.retention.ms").parse().unwrap_or(0),
                });
            }
            manifest.topics.push(TopicCopy { description, partitions });
        }
        Ok((manifest, jobs))
    }
}

impl Repository {
    /// Fills a new manifest with the segments of the interrupted or else the newest backup that still exist.
    async fn reuse(&self, manifest: &mut Manifest, jobs: &[Job]) -> Result<()> {
        let newest = self.newest().ok();
        let checkpoint = self.checkpoint().await?;
        let checkpoint = checkpoint.filter(|old| (old.full || !manifest.full) && Some(old.id().as_str()) > newest);
        let complete = match newest {
            Some(id) if !manifest.full => if_intact(self.manifest(id).await)?,
            _ => None,
        };
        let earlier = complete.into_iter().chain(checkpoint).flat_map(|old| old.topics);
        let earlier: BTreeMap<_, _> = earlier.map(|topic| (topic.description.id, topic.partitions)).collect();
        let stored = self.segments().await?;
        for job in jobs {
            let new = job.copy_mut(manifest);
            let old = earlier.get(&job.topic_id).and_then(|partitions| partitions.get(job.partition as usize));
            if let Some(old) = old.and_then(|old| old.clone().reused(new.start_offset, job.end, job.is_compacted))
                && old.segments.iter().all(|old| is_stored(&stored, old.name(job.topic_id, job.partition), old))
            {
                *new = old;
            }
        }
        Ok(())
    }

    async fn publish(&self, manifest: &Manifest) -> Result<()> {
        let stored = self.segments().await?;
        if let Some((name, _)) = manifest.segments().find(|(name, segment)| !is_stored(&stored, *name, segment)) {
            let key = self.layout.segment(&name);
            return Err(failed(format!("object {key} was deleted during the backup; run the backup again")));
        }
        self.bucket.put_document(&self.manifest_key(&manifest.id()), manifest).await?;
        // The credentials may not allow deletion. The next backup ignores an older checkpoint.
        let _ = self.bucket.delete(&self.checkpoint_key()).await;
        Ok(())
    }
}
