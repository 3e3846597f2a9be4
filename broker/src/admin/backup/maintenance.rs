//! Verifies and prunes backups, without a cluster.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::Meter;
use super::manifest::id_at;
use super::repository::{Repository, if_intact};
use crate::admin::Result;
use crate::objects::{Key, SegmentReader};

#[derive(Debug, Serialize)]
pub(crate) struct Verified {
    pub(crate) backups: Vec<String>,
    pub(crate) segments: usize,
    pub(crate) bytes: u64,
    pub(crate) problems: Vec<String>,
}

/// What pruning deletes.
#[derive(Debug, Serialize)]
pub(crate) struct PrunePlan {
    pub(crate) backups: Vec<String>,
    pub(crate) bytes: u64,
    #[serde(skip)]
    segments: Vec<Key>,
}

impl Repository {
    /// Reads every byte of the backups, and a shared segment once.
    pub(crate) async fn verify(&self, backups: Vec<String>, parallel: usize, meter: &Meter) -> Verified {
        let (mut segments, mut problems) = (BTreeMap::new(), Vec::new());
        for id in &backups {
            let manifest = self.manifest(id).await.map_err(|error| problems.push(format!("backup {id}: {error}")));
            for topic in manifest.iter().flat_map(|manifest| &manifest.topics) {
                for (name, segment) in topic.segments() {
                    segments.entry(name).or_insert_with(|| (id, topic.description.name.clone(), segment.summary.seal));
                }
            }
        }
        meter.total.set(segments.values().map(|(_, _, seal)| seal.size).sum());
        let checks = stream::iter(&segments).map(async |(name, (id, topic, seal))| {
            let check =
                async { SegmentReader::open(&self.bucket, self.layout.segment(name), *seal).await?.verify().await };
            let error = check.await.err();
            meter.advance(seal.size, seal.size);
            error.map(|error| format!("backup {id}, partition {topic}-{}: {error}", name.partition))
        });
        problems.extend(checks.buffered(parallel).collect::<Vec<_>>().await.into_iter().flatten());
        Verified { segments: segments.len(), backups, bytes: meter.total.get(), problems }
    }

    /// Plans to keep the newest `keep` backups, at least one, and those since `since_ms`.
    pub(crate) async fn plan_prune(&self, keep: usize, since_ms: Option<i64>) -> Result<PrunePlan> {
        // In this order, a backup that completes meanwhile is seen as a checkpoint or as a manifest.
        let (mut unused, checkpoint) = (self.segments().await?, self.checkpoint().await?);
        let current = Self::open(&self.bucket, &self.cluster_id).await?.backups;
        checkpoint.iter().flat_map(|manifest| manifest.segments()).for_each(|(name, _)| drop(unused.remove(&name)));
        let (mut backups, mut released) = (Vec::new(), BTreeSet::new());
        for (newer, id) in current.keys().rev().enumerate() {
            let manifest = self.manifest(id).await;
            if newer < keep.max(1) || since_ms.is_some_and(|since_ms| *id >= id_at(since_ms)) {
                manifest?.segments().for_each(|(name, _)| drop(unused.remove(&name)));
            } else {
                released.extend(if_intact(manifest)?.iter().flat_map(|old| old.segments()).map(|(name, _)| name));
                backups.push(id.clone());
            }
        }
        backups.reverse();
        // What was uploaded since the newest manifest may belong to a running backup.
        let newest_ms = current.values().next_back().copied().unwrap_or(i64::MIN);
        unused.retain(|name, object| released.contains(name) || object.modified_ms < newest_ms);
        let bytes = unused.values().map(|object| object.size).sum();
        Ok(PrunePlan { backups, bytes, segments: unused.into_values().map(|object| object.key).collect() })
    }

    /// Deletes manifests first, so that an interruption leaves no incomplete backup.
    pub(crate) async fn prune(&self, plan: &PrunePlan, parallel: usize) -> Result<()> {
        for id in &plan.backups {
            self.bucket.delete(&self.manifest_key(id)).await?;
        }
        Ok(stream::iter(&plan.segments)
            .map(Ok)
            .try_for_each_concurrent(parallel, |key| self.bucket.delete(key))
            .await?)
    }
}
