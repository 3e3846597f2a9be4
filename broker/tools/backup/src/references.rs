//! The objects that a set of backups refers to. They are read one shard at a time, which bounds the memory.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use goatq_objects::ObjectError;
use goatq_protocol::{PartitionId, Uuid};

use super::index::shard_of;
use super::manifest::{Manifest, PartitionCopy, Segment};
use super::pages::{Entries, Page};
use super::repository::Repository;

/// What the backups list of one partition, by id. Each entry has the number of a backup that lists it.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) pages: BTreeMap<Uuid, (usize, Page)>,
    pub(super) segments: BTreeMap<Uuid, (usize, Segment)>,
}

pub(super) type Listings = BTreeMap<PartitionId, Listing>;

impl Listing {
    pub(super) fn add(&mut self, backup: usize, Entries { pages, segments }: Entries) {
        for page in pages {
            self.pages.entry(page.id).or_insert((backup, page));
        }
        for segment in segments {
            self.segments.entry(segment.id).or_insert((backup, segment));
        }
    }

    pub(super) fn add_copy(&mut self, backup: usize, PartitionCopy { pages, segments, .. }: PartitionCopy) {
        self.add(backup, Entries { pages, segments });
    }

    pub(super) fn top_level(&self) -> u8 {
        self.pages.values().map(|(_, page)| page.level).max().unwrap_or(0)
    }

    pub(super) fn pages_at(&self, level: u8) -> Vec<(usize, Page)> {
        self.pages.values().filter(|(_, page)| page.level == level).copied().collect()
    }

    /// Adds everything that its pages list. Returns the failed reads, each with a backup that needs the page.
    pub(super) async fn expand(&mut self, repository: &Repository, id: PartitionId) -> Vec<(usize, ObjectError)> {
        let mut failures = Vec::new();
        for level in (1..=self.top_level()).rev() {
            for (backup, page) in self.pages_at(level) {
                match repository.page(id, &page).await {
                    Ok(entries) => self.add(backup, entries),
                    Err(error) => failures.push((backup, error)),
                }
            }
        }
        failures
    }
}

#[derive(Default)]
pub(super) struct References {
    /// From the manifests that are single documents.
    inline: BTreeMap<u8, Listings>,
    shards: BTreeMap<u8, BTreeMap<Uuid, usize>>,
}

impl References {
    pub(super) fn add(&mut self, backup: usize, head: Manifest) {
        for (&shard, &id) in head.root.iter().flat_map(|root| &root.shards) {
            self.shards.entry(shard).or_default().entry(id).or_insert(backup);
        }
        self.add_copies(backup, head.into_copies());
    }

    pub(super) fn add_copies(&mut self, backup: usize, copies: impl IntoIterator<Item = (PartitionId, PartitionCopy)>) {
        for (id, copy) in copies {
            self.inline.entry(shard_of(id)).or_default().entry(id).or_default().add_copy(backup, copy);
        }
    }

    pub(super) fn has(&self, shard: u8) -> bool {
        self.inline.contains_key(&shard) || self.shards.contains_key(&shard)
    }

    /// Reads one shard of all backups. Also returns the failed reads, each with a backup that needs the object.
    pub(super) async fn take(
        &mut self,
        repository: &Repository,
        shard: u8,
        parallel: usize,
    ) -> (Listings, Vec<(usize, ObjectError)>) {
        let mut listings = self.inline.remove(&shard).unwrap_or_default();
        let mut failures = Vec::new();
        let mut objects = Vec::from_iter(self.shards.remove(&shard).unwrap_or_default());
        objects.sort_by_key(|(_, backup)| *backup);
        let reads = stream::iter(objects).map(async |(id, backup)| (backup, repository.shard(id, 0).await));
        let mut reads = reads.buffered(parallel);
        while let Some((backup, read)) = reads.next().await {
            for (id, copy) in read.map_err(|error| failures.push((backup, error))).unwrap_or_default() {
                listings.entry(id).or_default().add_copy(backup, copy);
            }
        }
        (listings, failures)
    }
}
