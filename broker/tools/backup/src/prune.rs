//! Deletes old backups and the objects that only they need, without a cluster.
//!
//! A backup inherits objects from its parent alone. So a kept backup whose parent is kept too, and which is newer than
//! all deleted ones, shares nothing with them that its parent does not, and pruning need not read it. A sweep reads all
//! backups and lists all objects, and so also finds what interrupted commands have left.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_objects::{Key, Listed, ObjectError};
use goatq_protocol::{PartitionId, Uuid};
use serde::Serialize;

use super::index::{Root, index_id, index_key, shard_of};
use super::manifest::{Manifest, id_at};
use super::pages::Page;
use super::references::{Listing, References};
use super::repository::{Repository, if_intact};
use super::{failed, not_found};

/// The default of [`PruneOptions::sweep_limit`].
pub const SWEEP_LIMIT: u64 = 200_000;

/// What to keep of each history.
#[derive(Debug, Default)]
pub struct PruneOptions {
    /// How many of the newest backups. The newest always stays.
    pub keep: usize,
    pub keep_within_ms: Option<i64>,
    pub now_ms: i64,
    /// Backups that no longer end a history of their own.
    pub released: Vec<String>,
    /// Pruning sweeps if the kept roots count at most this many partitions and segments in all.
    pub sweep_limit: u64,
    pub parallel: usize,
}

/// What pruning deletes.
#[derive(Debug, Default, Serialize)]
pub struct PrunePlan {
    pub backups: Vec<String>,
    pub bytes: u64,
    pub warnings: Vec<String>,
    #[serde(skip)]
    objects: Vec<Key>,
}

/// The backups, divided by the rule.
#[derive(Default)]
struct Division {
    kept: References,
    dropped: References,
    /// The kept backups of format level 3, which are not in `kept` yet.
    kept_roots: Vec<(String, Root)>,
    dropped_indexes: BTreeSet<Uuid>,
    plan: PrunePlan,
}

/// Objects, each with its size if it is a segment.
type Unused = BTreeMap<Key, u64>;

fn indexes(root: &Root) -> impl Iterator<Item = Uuid> + '_ {
    root.shards.values().copied().chain([root.catalog])
}

fn overlaps(page: &Page, listing: &Listing) -> bool {
    let pages = listing.pages.values().map(|(_, page)| (page.base_offset, page.next_offset));
    let segments = listing.segments.values().map(|(_, it)| (it.summary.base_offset, it.summary.next_offset));
    pages.chain(segments).any(|(base, next)| base < page.next_offset && page.base_offset < next)
}

/// Fails with the first read that failed.
fn require(failures: Vec<(usize, ObjectError)>) -> Result<()> {
    failures.into_iter().next().map_or(Ok(()), |(_, error)| Err(error.into()))
}

/// Like [`require`], but accepts missing and corrupt objects.
fn require_responses(failures: Vec<(usize, ObjectError)>) -> Result<()> {
    failures.into_iter().try_for_each(|(_, error)| if_intact::<()>(Err(error)).map(drop))
}

impl Repository {
    pub async fn plan_prune(&self, options: &PruneOptions) -> Result<PrunePlan> {
        // In this order, a backup that completes meanwhile is seen as a checkpoint or as a manifest.
        let checkpoint = self.checkpoint().await?;
        let current = Self::open(&self.bucket, &self.cluster_id).await?;
        let Division { mut kept, mut dropped, kept_roots, dropped_indexes, mut plan } = current.divide(options).await?;
        let size: u64 = kept_roots.iter().map(|(_, root)| root.partitions.saturating_add(root.segments)).sum();
        // What was uploaded since the newest manifest may belong to a running backup.
        let newest_ms = current.backups.values().next_back().copied().unwrap_or(i64::MIN);
        let sweeps_before = (size <= options.sweep_limit).then_some(newest_ms);
        if sweeps_before.is_some() && !plan.backups.is_empty() {
            current.check_newest_is_stored(options.parallel).await?;
        }
        let roots = kept_roots.iter().map(|(_, root)| root).chain(checkpoint.iter().flat_map(|head| &head.root));
        let kept_indexes: BTreeSet<_> = roots.flat_map(indexes).collect();
        let kept_ids: BTreeSet<_> = kept_roots.iter().map(|(id, _)| id.clone()).collect();
        for (id, root) in kept_roots {
            let follows_kept = root.parent.as_ref().is_some_and(|parent| kept_ids.contains(parent));
            if sweeps_before.is_some() || !follows_kept || Some(&id) < plan.backups.last() {
                kept.add(0, Manifest { root: Some(root), ..Manifest::default() });
            }
        }
        let mut running = References::default();
        if let Some(mut head) = checkpoint.filter(|_| sweeps_before.is_some()) {
            // A running backup replaces its checkpoint, and one that resumes checks that its objects exist.
            running.add_copies(0, self.take_copies(&mut head, options.parallel).await?);
        }
        let mut folders = if sweeps_before.is_some() { self.partition_folders().await? } else { BTreeMap::new() };
        let mut unused = Unused::new();
        for shard in 0..=u8::MAX {
            if dropped.has(shard) || folders.contains_key(&shard) {
                let swept = (folders.remove(&shard).unwrap_or_default(), sweeps_before);
                let sets = [&mut dropped, &mut kept, &mut running];
                unused.extend(self.unused_in_shard(shard, sets, swept, options.parallel).await?);
            }
        }
        let mut unused_indexes = dropped_indexes;
        if let Some(before_ms) = sweeps_before {
            let listed: Vec<_> = self.bucket.list(&self.index_folder()).try_collect().await?;
            unused_indexes
                .extend(listed.iter().filter(|it| it.modified_ms < before_ms).filter_map(|it| index_id(&it.key)));
        }
        plan.bytes = unused.values().sum();
        plan.objects.extend(unused.into_keys());
        plan.objects.extend(unused_indexes.difference(&kept_indexes).map(|id| index_key(self.index_folder(), *id)));
        Ok(plan)
    }

    /// Fails if the newest backup lacks an object, because an older one may then be the last that can be restored.
    async fn check_newest_is_stored(&self, parallel: usize) -> Result<()> {
        let newest = self.newest()?;
        let mut manifest = self.head(self.newest()?).await?;
        let copies = self.take_copies(&mut manifest, parallel).await?;
        let checks = stream::iter(&copies).map(|(id, copy)| self.is_stored(*id, copy)).buffer_unordered(parallel);
        if checks.try_all(std::future::ready).await? {
            return Ok(());
        }
        Err(failed(format!("backup {newest} lacks objects, so nothing is deleted; create a new backup first")))
    }

    /// Applies the rule to each history, as of the time at which it ended.
    async fn divide(&self, options: &PruneOptions) -> Result<Division> {
        if let Some(id) = options.released.iter().find(|id| !self.backups.contains_key(*id)) {
            return Err(not_found(format!("there is no backup {id} to release; see `goatq backup list`")));
        }
        let protected = self.protected().await?;
        let mut division = Division::default();
        division.plan.objects.extend(options.released.iter().map(|id| self.protection_key(id)));
        let mut newer = 0;
        let mut end_ms = options.now_ms;
        // The topics of the next backup, if a release that protects nothing may have written it.
        let mut next_topics: Option<BTreeSet<Uuid>> = None;
        for id in self.backups.keys().rev() {
            let head = self.head(id).await;
            let mut is_lost = protected.contains(id);
            if let (Ok(head), Some(next)) = (&head, &next_topics) {
                let topics = if_intact(self.topics_of(head).await)?.unwrap_or_default();
                is_lost |= !topics.is_empty() && topics.iter().all(|topic| !next.contains(&topic.id));
            }
            if let Ok(head) = &head {
                next_topics = head.root.is_none().then(|| head.topics.iter().map(|it| it.description.id).collect());
            }
            if is_lost && !options.released.contains(id) {
                (newer, end_ms) = (0, id.parse().map_or(end_ms, jiff::Timestamp::as_millisecond));
                let remedy = format!("It stays until you prune with --release {id}");
                division.plan.warnings.push(format!("{}. {remedy}", self.describe_loss(id).await?));
            }
            let is_recent = options.keep_within_ms.is_some_and(|within| *id >= id_at(end_ms.saturating_sub(within)));
            if newer < options.keep.max(1) || is_recent {
                match head? {
                    Manifest { root: Some(root), .. } => {
                        division.kept_roots.push((
                            id.clone(),
                            Root { share_offsets: BTreeMap::new(), queue_states: BTreeMap::new(), ..root },
                        ));
                    }
                    head => division.kept.add(0, head),
                }
            } else {
                if let Some(head) = if_intact(head)? {
                    division.dropped_indexes.extend(head.root.iter().flat_map(indexes));
                    division.dropped.add(0, head);
                }
                division.plan.backups.push(id.clone());
            }
            newer += 1;
        }
        division.plan.backups.reverse();
        Ok(division)
    }

    /// Returns the partitions that have objects, by shard.
    async fn partition_folders(&self) -> Result<BTreeMap<u8, BTreeSet<PartitionId>>> {
        let mut shards = BTreeMap::<_, BTreeSet<_>>::new();
        for topic_id in self.bucket.folders(&self.layout.segments()).await?.iter().filter_map(|id| id.parse().ok()) {
            let partitions = self.bucket.folders(&self.layout.topic(topic_id)).await?;
            for id in partitions.iter().filter_map(|index| Some((topic_id, index.parse().ok()?))) {
                shards.entry(shard_of(id)).or_default().insert(id);
            }
        }
        Ok(shards)
    }

    /// Also sweeps the given partitions for objects that are older than the given time.
    async fn unused_in_shard(
        &self,
        shard: u8,
        [dropped, kept, running]: [&mut References; 3],
        (mut partitions, sweeps_before): (BTreeSet<PartitionId>, Option<i64>),
        parallel: usize,
    ) -> Result<Unused> {
        let (mut dropped, failures) = dropped.take(self, shard, parallel).await;
        require_responses(failures)?;
        let (mut kept, failures) = kept.take(self, shard, parallel).await;
        require(failures)?;
        let (mut running, _) = running.take(self, shard, parallel).await;
        partitions.extend(dropped.keys());
        let listings = partitions.into_iter().map(|id| {
            (id, [&mut dropped, &mut kept, &mut running].map(|listings| listings.remove(&id).unwrap_or_default()))
        });
        let unused = stream::iter(listings).map(async |(id, [dropped, mut kept, mut running]): (_, [Listing; 3])| {
            let mut unused = self.released(id, dropped, &mut kept).await?;
            if let Some(before_ms) = sweeps_before {
                require(kept.expand(self, id).await)?;
                require_responses(running.expand(self, id).await)?;
                let listed: Vec<_> = self.bucket.list(&self.partition_folder(id)).try_collect().await?;
                let old = listed.into_iter().filter(|object| object.modified_ms < before_ms);
                unused.extend(old.filter_map(|object| self.orphan(object, [&kept, &running])));
            }
            Ok(unused)
        });
        unused.buffered(parallel).try_concat().await
    }

    /// Returns the objects of `dropped` that `kept` lacks. It reads only the pages in which they may differ.
    async fn released(&self, id: PartitionId, mut dropped: Listing, kept: &mut Listing) -> Result<Unused> {
        let mut unused = Unused::new();
        for level in (0..=dropped.top_level().max(kept.top_level())).rev() {
            dropped.pages.retain(|id, _| !kept.pages.contains_key(id));
            dropped.segments.retain(|id, _| !kept.segments.contains_key(id));
            for (_, page) in kept.pages_at(level).iter().filter(|(_, page)| overlaps(page, &dropped)) {
                kept.add(0, self.page(id, page).await?);
            }
            for (_, page) in dropped.pages_at(level) {
                dropped.pages.remove(&page.id);
                dropped.add(0, if_intact(self.page(id, &page).await)?.unwrap_or_default());
                unused.insert(self.page_key(id, &page), 0);
            }
        }
        let segments = dropped.segments.values().map(|(_, segment)| segment);
        unused.extend(segments.map(|segment| (self.layout.segment(&segment.name(id)), segment.summary.seal.size)));
        Ok(unused)
    }

    /// Returns a segment or page that no listing has. Leaves all other objects alone.
    fn orphan(&self, object: Listed, listings: [&Listing; 2]) -> Option<(Key, u64)> {
        let (id, size) = match self.layout.parse(&object.key) {
            Some(name) => (name.id, object.size),
            None => (index_id(&object.key)?, 0),
        };
        let is_listed = listings.iter().any(|it| it.pages.contains_key(&id) || it.segments.contains_key(&id));
        (!is_listed).then_some((object.key, size))
    }

    /// Deletes manifests first, so that an interruption leaves no incomplete backup.
    pub async fn prune(&self, plan: &PrunePlan, parallel: usize) -> Result<()> {
        for id in &plan.backups {
            self.bucket.delete(&self.manifest_key(id)).await?;
        }
        Ok(stream::iter(&plan.objects).map(Ok).try_for_each_concurrent(parallel, |key| self.bucket.delete(key)).await?)
    }
}
