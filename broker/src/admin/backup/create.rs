//! Creates a backup: fixes its time and end offsets, copies what the last one lacks, and writes the manifest.

mod plan;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_controller::planted::Planted;
use serde::Serialize;
use tokio::time::sleep;

use super::calls::Leaders;
use super::copy::{Copier, Job};
use super::hold::Hold;
use super::manifest::{Manifest, Overview, Segment};
use super::repository::{Repository, if_intact};
use super::{Meter, Selection, failed};
use crate::admin::{Admin, Result};
use crate::objects::{Bucket, Listed, SegmentName};

/// How often a running backup records its progress.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct CreateOptions {
    pub(crate) selection: Selection,
    /// Reuse no segment of an earlier backup.
    pub(crate) full: bool,
    pub(crate) parallel: usize,
    pub(crate) planted: Option<Planted>,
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
        biased;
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
        let hold = Hold::new(self, options.planted)?;
        let created = alongside(Box::pin(self.create_held(repository, options, &hold, meter)), hold.keep()).await;
        hold.release().await;
        created
    }

    async fn create_held(
        &self,
        repository: &Repository,
        options: &CreateOptions,
        hold: &Hold<'_>,
        meter: &Meter,
    ) -> Result<Created> {
        let (mut manifest, jobs) = self.retrying(|| self.plan_backup(&repository.cluster_id, options, hold)).await?;
        hold.limit_to(&jobs);
        repository.reuse(&mut manifest, &jobs).await?;
        meter.total.set(jobs.iter().map(|job| job.end.abs_diff(job.copy(&manifest).end_offset())).sum());
        let manifest = RefCell::new(manifest);
        let copier = Copier { admin: self, leaders: Leaders::new(self), hold, repository, manifest: &manifest, meter };
        let deleted = RefCell::new(BTreeSet::new());
        let copy = async |job: &Job| {
            if deleted.borrow().contains(&job.name) {
                return Ok(());
            }
            let result = copier.copy(job).await;
            hold.finish(job);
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
        let checkpoint = async || drop(repository.bucket.put_document(&repository.checkpoint_key(), &manifest).await);
        let copying = async {
            copy_all(true).await?;
            hold.pauses_compaction.set(false);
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
