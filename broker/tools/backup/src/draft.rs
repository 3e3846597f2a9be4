//! A backup in progress: its checkpoints, and at last its manifest.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_objects::Key;
use goatq_protocol::{PartitionId, Uuid};
use serde::Serialize;

use super::copy::Job;
use super::history::loss;
use super::index::{Catalog, Copies, Root, index_key, shard_of, undated};
use super::inherit::Previous;
use super::manifest::{Manifest, PartitionCopy};
use super::repository::Repository;
use super::{failed, new_id};

/// Release 0.2 finds no manifest in this document, and so refuses to prune.
#[derive(Serialize)]
struct RootDocument<'a> {
    root: &'a Root,
}

pub(super) struct Draft<'a> {
    pub(super) repository: &'a Repository,
    /// Gains each segment when it is uploaded.
    pub(super) manifest: RefCell<Manifest>,
    previous: Option<Previous>,
    /// Whether it is written with an index, which takes format level 3.
    pub(super) is_indexed: bool,
    parallel: usize,
    is_resumed: bool,
    next_check: u8,
    /// The checkpoint's shard for each partition. Partitions that are copied together share one.
    checkpoint_shards: BTreeMap<PartitionId, u8>,
    /// The positions in the manifest of the partitions that differ from the previous backup's, by shard.
    changed: RefCell<BTreeMap<u8, BTreeMap<PartitionId, usize>>>,
    /// The shards that have changed since the last checkpoint.
    unsaved: RefCell<BTreeSet<u8>>,
    /// Whether the stored checkpoint lacks a change.
    is_stale: Cell<bool>,
    saved: RefCell<BTreeMap<u8, Uuid>>,
    /// Shards that the next checkpoint no longer names.
    superseded: RefCell<Vec<Uuid>>,
    has_lost: Cell<bool>,
    pub(super) warnings: RefCell<Vec<String>>,
}

impl<'a> Draft<'a> {
    pub(super) async fn begin(
        repository: &'a Repository,
        (mut manifest, jobs): (Manifest, &mut [Job]),
        is_indexed: bool,
        parallel: usize,
    ) -> Result<Self> {
        let previous = repository.previous(manifest.full, is_indexed, parallel).await?;
        let inherited = repository.inherit((&mut manifest, jobs), previous.as_ref(), is_indexed, parallel).await?;
        let shards = jobs.iter().enumerate().map(|(position, job)| (job.id(), (position * 256 / jobs.len()) as u8));
        let draft = Self {
            checkpoint_shards: shards.collect(),
            repository,
            manifest: manifest.into(),
            previous,
            is_indexed,
            parallel,
            is_resumed: !inherited.resumed.is_empty(),
            next_check: inherited.next_check,
            changed: RefCell::default(),
            unsaved: RefCell::default(),
            is_stale: false.into(),
            saved: RefCell::default(),
            superseded: inherited.checkpoint_shards.into(),
            has_lost: false.into(),
            warnings: RefCell::default(),
        };
        inherited.resumed.iter().for_each(|position| draft.mark_changed(&jobs[*position]));
        if inherited.incomplete > 0 {
            draft.warnings.borrow_mut().push(format!(
                "{} partition(s) are copied again, because objects of earlier backups are missing; run `goatq backup verify --all`",
                inherited.incomplete
            ));
        }
        if let Some(reason) = inherited.truncated {
            draft.report_loss(&reason).await?;
        }
        Ok(draft)
    }

    pub(super) fn previous(&self) -> Option<&Previous> {
        self.previous.as_ref()
    }

    /// Returns whether this cluster made all inherited copies, and its metadata has not gone back since.
    pub(super) fn is_own(&self, series: Option<&BTreeMap<Uuid, i64>>) -> bool {
        let root = self.previous().and_then(Previous::root).filter(|_| !self.is_resumed);
        root.zip(series).is_some_and(|(root, series)| series.get(&root.series) == Some(&root.time_ms))
    }

    /// Protects the previous backup, which has data that this one will lack.
    pub(super) async fn report_loss(&self, reason: &str) -> Result<()> {
        let Some(id) = self.previous().map(|previous| previous.head.id()).filter(|_| !self.has_lost.get()) else {
            return Ok(());
        };
        self.repository.protect(&id, reason).await?;
        if !self.has_lost.replace(true) {
            let remedy = "`goatq backup prune` keeps both backups";
            self.warnings.borrow_mut().push(format!("{}. {remedy}", loss(&id, reason)));
        }
        Ok(())
    }

    fn mark_changed(&self, job: &Job) {
        let shard = self.checkpoint_shards.get(&job.id()).copied().unwrap_or(0);
        self.changed.borrow_mut().entry(shard).or_default().insert(job.id(), job.topic);
        self.unsaved.borrow_mut().insert(shard);
        self.is_stale.set(true);
    }

    pub(super) fn copy(&self, job: &Job) -> PartitionCopy {
        job.copy(&self.manifest.borrow()).clone()
    }

    /// Replaces a partition's copy, which has gained a segment or starts afresh.
    pub(super) async fn advance(&self, job: &Job, mut copy: PartitionCopy) -> Result<()> {
        if self.is_indexed {
            self.repository.fold(job.id(), &mut copy).await?;
        }
        *job.copy_mut(&mut self.manifest.borrow_mut()) = copy;
        self.mark_changed(job);
        Ok(())
    }

    /// Removes what a partition's copy has below the log start offset.
    pub(super) async fn trim(&self, job: &Job) -> Result<()> {
        let mut copy = self.copy(job);
        let is_intact = self.repository.trim(job.id(), &mut copy).await?;
        let manifest = &mut self.manifest.borrow_mut();
        *job.copy_mut(manifest) = if is_intact { copy } else { PartitionCopy::empty(job.start, manifest.time_ms) };
        Ok(())
    }

    /// Marks a partition's copy as up to date.
    pub(super) async fn complete(&self, job: &Job) -> Result<()> {
        let mut copy = self.copy(job);
        if self.is_indexed {
            self.repository.fold(job.id(), &mut copy).await?;
        }
        let (manifest, bytes) = (&mut self.manifest.borrow_mut(), copy.bytes());
        copy.initial_bytes.get_or_insert(bytes);
        *job.copy_mut(manifest) = PartitionCopy { updated_ms: manifest.time_ms, ..copy };
        Ok(())
    }

    /// Records the progress since the last checkpoint, if there is any.
    pub(super) async fn checkpoint(&self) -> Result<()> {
        let repository = self.repository;
        let unsaved = self.unsaved.borrow().clone();
        if !self.is_stale.get() {
            return Ok(());
        }
        if !self.is_indexed {
            self.unsaved.take();
            repository.bucket.put_document(&repository.checkpoint_key(), &self.manifest).await?;
            self.is_stale.set(!self.unsaved.borrow().is_empty());
            return Ok(());
        }
        for shard in unsaved {
            let copies = self.changed_copies(shard);
            let id = repository.put_index(repository.index_folder(), &copies).await?;
            self.superseded.borrow_mut().extend(self.saved.borrow_mut().insert(shard, id));
            if copies == self.changed_copies(shard) {
                self.unsaved.borrow_mut().remove(&shard);
            }
        }
        let root = Root { shards: self.saved.borrow().clone(), ..self.empty_root() };
        repository.bucket.put_document(&repository.checkpoint_key(), &RootDocument { root: &root }).await?;
        self.is_stale.set(!self.unsaved.borrow().is_empty());
        self.discard(self.superseded.take().into_iter().map(|id| index_key(repository.index_folder(), id))).await;
        Ok(())
    }

    fn changed_copies(&self, shard: u8) -> Copies {
        let (changed, manifest) = (self.changed.borrow(), self.manifest.borrow());
        let partitions = changed.get(&shard).into_iter().flatten();
        partitions.map(|(id, topic)| (*id, manifest.topics[*topic].partitions[id.1 as usize].clone())).collect()
    }

    fn empty_root(&self) -> Root {
        Root { time_ms: self.manifest.borrow().time_ms, full: self.manifest.borrow().full, ..Root::default() }
    }

    /// The credentials may not allow deletion. Pruning then sweeps the objects, and no backup resumes from them.
    async fn discard(&self, keys: impl Iterator<Item = Key>) {
        let delete = async |key: Key| self.repository.bucket.delete(&key).await;
        let _ = stream::iter(keys).map(Ok).try_for_each_concurrent(self.parallel, delete).await;
    }

    /// Fails if pruning has deleted an inherited object. It can only do so once another backup is the newest.
    pub(super) async fn confirm(&self, jobs: Vec<&Job>) -> Result<()> {
        let repository = self.repository;
        let current = Repository::open(&repository.bucket, &repository.cluster_id).await?;
        if current.newest().ok() == repository.newest().ok() {
            return Ok(());
        }
        let manifest = self.manifest.borrow().clone();
        let has_parent = repository.newest().ok().is_none_or(|id| current.backups.contains_key(id));
        match has_parent && repository.incomplete(&manifest, jobs, self.parallel).await?.is_empty() {
            true => Ok(()),
            false => Err(failed("objects of this backup were pruned while it ran; run one backup at a time")),
        }
    }

    /// Returns the id of the series to which the backup belongs, and the time that the cluster has recorded for it.
    pub(super) fn series(&self) -> Result<(Uuid, Option<i64>)> {
        match self.previous().and_then(Previous::root) {
            Some(root) => Ok((root.series, root.announced_ms)),
            None => Ok((new_id()?, None)),
        }
    }

    /// Writes the manifest, from which on the backup exists.
    pub(super) async fn publish(&self, manifest: &Manifest, series: (Uuid, Option<i64>)) -> Result<()> {
        let repository = self.repository;
        let key = self.repository.manifest_key(&manifest.id());
        if self.is_indexed {
            let root = Root { series: series.0, announced_ms: series.1, ..self.write_index(manifest).await? };
            repository.bucket.put_document(&key, &RootDocument { root: &root }).await?;
        } else {
            repository.bucket.put_document(&key, manifest).await?;
        }
        let shards = self.superseded.take().into_iter().chain(self.saved.take().into_values());
        let shards = shards.map(|id| index_key(repository.index_folder(), id));
        self.discard([repository.checkpoint_key()].into_iter().chain(shards)).await;
        Ok(())
    }

    /// Writes the catalog and the shards that differ from the parent's.
    async fn write_index(&self, manifest: &Manifest) -> Result<Root> {
        let repository = self.repository;
        let parent = self.previous().filter(|previous| previous.is_parent);
        let parent_root = parent.and_then(Previous::root);
        let by_shard = |copies: &mut dyn Iterator<Item = (PartitionId, &PartitionCopy)>, time_ms| {
            let mut shards = BTreeMap::<_, Copies>::new();
            for (id, copy) in copies {
                shards.entry(shard_of(id)).or_default().push((id, undated(copy.clone(), time_ms)));
            }
            shards.values_mut().for_each(|copies| copies.sort_by_key(|(id, _)| *id));
            shards
        };
        let new = by_shard(&mut manifest.copies(), manifest.time_ms);
        let old = parent.map(|old| by_shard(&mut old.copies.iter().map(|(id, copy)| (*id, copy)), old.head.time_ms));
        let writes = stream::iter(&new).map(async |(shard, copies)| {
            let is_unchanged = old.as_ref().and_then(|old| old.get(shard)) == Some(copies);
            match parent_root.and_then(|root| root.shards.get(shard)).filter(|_| is_unchanged) {
                Some(id) => Ok((*shard, *id)),
                None => repository.put_index(repository.index_folder(), copies).await.map(|id| (*shard, id)),
            }
        });
        let shards = writes.buffered(self.parallel).try_collect().await?;
        let encoded = |manifest| serde_json::to_vec(&catalog(manifest)).ok();
        let is_unchanged = parent.is_some_and(|old| encoded(&old.head) == encoded(manifest));
        let catalog = match parent_root.filter(|_| is_unchanged) {
            Some(root) => root.catalog,
            None => repository.put_index(repository.index_folder(), &catalog(manifest)).await?,
        };
        Ok(Root {
            time_ms: manifest.time_ms,
            full: manifest.full,
            parent: parent.filter(|_| !self.is_resumed).map(|parent| parent.head.id()),
            catalog,
            shards,
            share_offsets: manifest.share_offsets.clone(),
            queue_states: manifest.queue_states.clone(),
            partitions: manifest.copies().count() as u64,
            segments: manifest.copies().map(|(_, copy)| copy.segment_count()).sum(),
            bytes: manifest.bytes(),
            next_check: self.next_check,
            ..Root::default()
        })
    }
}

fn catalog(manifest: &Manifest) -> Catalog {
    Catalog {
        topics: manifest.topics.iter().map(|topic| topic.description.clone()).collect(),
        topic_defaults: manifest.topic_defaults.clone(),
        settings: manifest.settings.clone(),
    }
}
