//! Lists and verifies backups, without a cluster.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use goatq_objects::{ObjectError, SegmentReader};
use goatq_protocol::{PartitionId, Uuid};
use serde::Serialize;

use super::Meter;
use super::manifest::{Manifest, Overview};
use super::references::{Listing, References};
use super::repository::Repository;

#[derive(Debug, Serialize)]
pub struct Verified {
    pub backups: Vec<String>,
    pub segments: usize,
    pub bytes: u64,
    pub problems: Vec<String>,
}

impl Repository {
    /// Describes every backup, oldest first. It reads no shard, and backups with the same topics share their names.
    pub async fn overviews(&self) -> Vec<Result<Overview, ObjectError>> {
        let mut overviews = Vec::new();
        let mut last = None;
        for id in self.backups.keys() {
            overviews.push(self.overview(id, &mut last).await);
        }
        overviews
    }

    /// `last` is the previous overview, with the id of its catalog.
    async fn overview(&self, id: &str, last: &mut Option<(Option<Uuid>, Overview)>) -> Result<Overview, ObjectError> {
        let head = self.head(id).await?;
        let catalog = head.root.as_ref().map(|root| root.catalog);
        let time_ms = head.time_ms;
        let bytes = head.bytes();
        let mut overview = match last {
            Some((known, overview)) if catalog.is_some() && *known == catalog => overview.of_backup(time_ms, bytes),
            _ => self.with_catalog(head).await?.overview(),
        };
        if let Some((_, last)) = last.as_ref().filter(|(_, last)| last.topics == overview.topics) {
            overview.topics = last.topics.clone();
        }
        *last = Some((catalog, overview.clone()));
        Ok(overview)
    }

    /// Reads every byte of the backups, and a shared object once.
    pub async fn verify(&self, backups: Vec<String>, parallel: usize, meter: &Meter) -> Verified {
        let mut references = References::default();
        let mut names = BTreeMap::new();
        let mut problems = Vec::new();
        let mut last_catalog = None;
        for (number, id) in backups.iter().enumerate() {
            let read = async {
                let head: Manifest = self.head(id).await?;
                let catalog = head.root.as_ref().map(|root| root.catalog);
                if catalog.is_none() || catalog != last_catalog {
                    names.extend(self.topics_of(&head).await?.into_iter().map(|topic| (topic.id, topic.name)));
                    last_catalog = catalog;
                }
                meter.total.update(|total| total.max(head.bytes()));
                references.add(number, head);
                Ok::<_, ObjectError>(())
            };
            problems.extend(read.await.err().map(|error| format!("backup {id}: {error}")));
        }
        let mut segments = 0;
        let mut bytes = 0;
        for shard in 0..=u8::MAX {
            let (listings, failures) = references.take(self, shard, parallel).await;
            problems.extend(failures.iter().map(|(number, error)| format!("backup {}: {error}", backups[*number])));
            let expanded = stream::iter(listings).map(async |(id, mut listing): (_, Listing)| {
                let failures = listing.expand(self, id).await;
                (id, listing, failures)
            });
            let mut checks = Vec::new();
            let mut failed = Vec::new();
            for (id, listing, failures) in expanded.buffered(parallel).collect::<Vec<_>>().await {
                failed.extend(failures.into_iter().map(|(number, error)| (id, number, error)));
                checks
                    .extend(listing.segments.into_values().map(|(number, it)| (it.name(id), it.summary.seal, number)));
            }
            checks.sort_by_key(|(name, ..)| *name);
            segments += checks.len();
            bytes += checks.iter().map(|(_, seal, _)| seal.size).sum::<u64>();
            let checks = stream::iter(checks).map(async |(name, seal, number)| {
                let key = self.layout.segment(&name);
                let error = async { SegmentReader::open(&self.bucket, key, seal).await?.verify().await }.await.err();
                meter.advance(seal.size, seal.size);
                error.map(|error| ((name.topic_id, name.partition), number, error))
            });
            failed.extend(checks.buffered(parallel).collect::<Vec<_>>().await.into_iter().flatten());
            problems.extend(failed.iter().map(|(id, number, error)| {
                format!("backup {}, partition {}: {error}", backups[*number], label(&names, *id))
            }));
        }
        Verified { segments, backups, bytes, problems }
    }
}

fn label(names: &BTreeMap<Uuid, String>, (topic_id, partition): PartitionId) -> String {
    format!("{}-{partition}", names.get(&topic_id).cloned().unwrap_or_else(|| topic_id.to_string()))
}
