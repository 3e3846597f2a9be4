//! The backups of one cluster in a store: `manifests/<id>.json`, `index/`, `segments/`, `protected/` and, during a
//! backup, `checkpoint.json`.

use std::collections::BTreeMap;

use futures_util::{StreamExt, TryStreamExt, stream};
use goatq_admin::Result;
use goatq_objects::{Bucket, Key, Layout, ObjectError};
use goatq_rpc::restore::TopicDescription;

use super::index::Catalog;
use super::manifest::{Manifest, TopicCopy};
use super::not_found;

pub struct Repository {
    pub(super) bucket: Bucket,
    pub(super) layout: Layout,
    pub cluster_id: String,
    /// The id of each backup, oldest first, with the time at which the store received its manifest.
    pub backups: BTreeMap<String, i64>,
}

impl Repository {
    pub(super) async fn open(bucket: &Bucket, cluster_id: &str) -> Result<Self> {
        let layout = Layout::backup(cluster_id);
        let listed: Vec<_> = bucket.list(&layout.folder("manifests")).try_collect().await?;
        let backups = listed.iter().filter_map(|object| {
            let id = object.key.filename()?.strip_suffix(".json")?;
            id.parse::<jiff::Timestamp>().is_ok().then(|| (id.to_owned(), object.modified_ms))
        });
        Ok(Self { bucket: bucket.clone(), layout, cluster_id: cluster_id.to_owned(), backups: backups.collect() })
    }

    /// Returns the repositories that have a backup, of all clusters or of one.
    pub async fn discover(bucket: &Bucket, cluster_id: Option<&str>) -> Result<Vec<Self>> {
        let mut found = Vec::new();
        let cluster_ids = match cluster_id {
            Some(id) => vec![id.to_owned()],
            None => bucket.folders(&Key::default()).await?.iter().filter_map(|name| Layout::cluster_id(name)).collect(),
        };
        // Only root can read that folder of a volume.
        for id in cluster_ids.iter().filter(|id| *id != "lost+found") {
            found.extend(Some(Self::open(bucket, id).await?).filter(|repository| !repository.backups.is_empty()));
        }
        Ok(found)
    }

    pub fn newest(&self) -> Result<&str> {
        self.backups.keys().next_back().map(String::as_str).ok_or_else(|| not_found("there is no backup"))
    }

    pub(super) fn manifest_key(&self, id: &str) -> Key {
        self.layout.folder("manifests").join(format!("{id}.json"))
    }

    pub(super) fn checkpoint_key(&self) -> Key {
        self.layout.folder("checkpoint.json")
    }

    async fn document(&self, key: &Key) -> Result<Manifest, ObjectError> {
        let mut head: Manifest = self.bucket.get_document(key).await?;
        if let Some(root) = &mut head.root {
            (head.time_ms, head.full, head.cluster_id) = (root.time_ms, root.full, self.cluster_id.clone());
            head.share_offsets = std::mem::take(&mut root.share_offsets);
            head.queue_states = std::mem::take(&mut root.queue_states);
        }
        Ok(head)
    }

    /// Reads a backup's own document: the whole manifest, or only its root.
    pub(super) async fn head(&self, id: &str) -> Result<Manifest, ObjectError> {
        let key = self.manifest_key(id);
        let head = self.document(&key).await?;
        if head.id() != id {
            return Err(ObjectError::corrupt(&key, format!("it describes backup {}", head.id())));
        }
        Ok(head)
    }

    /// Adds the metadata that a root refers to. Its topics have no partitions yet.
    pub(super) async fn with_catalog(&self, head: Manifest) -> Result<Manifest, ObjectError> {
        let Some(root) = &head.root else { return Ok(head) };
        let Catalog { topics, topic_defaults, settings } = self.catalog(root).await?;
        let topics = topics.into_iter().map(|description| TopicCopy { description, partitions: Vec::new() }).collect();
        Ok(Manifest { topics, topic_defaults, settings, ..head })
    }

    pub(super) async fn topics_of(&self, head: &Manifest) -> Result<Vec<TopicDescription>, ObjectError> {
        match &head.root {
            Some(root) => Ok(self.catalog(root).await?.topics),
            None => Ok(head.topics.iter().map(|topic| topic.description.clone()).collect()),
        }
    }

    /// Reads a manifest, except for its pages.
    pub(super) async fn manifest(&self, id: &str, parallel: usize) -> Result<Manifest, ObjectError> {
        let mut manifest = self.with_catalog(self.head(id).await?).await?;
        let Some(root) = &manifest.root else { return Ok(manifest) };
        let reads = stream::iter(root.shards.values()).map(|id| self.shard(*id, root.time_ms));
        let mut copies = BTreeMap::new();
        copies.extend(reads.buffered(parallel).try_concat().await?);
        for TopicCopy { description, partitions } in &mut manifest.topics {
            for index in (0..).take(description.leader_epochs.len()) {
                let lacks = || format!("it lacks partition {}-{index}", description.name);
                let copy = copies.remove(&(description.id, index));
                partitions.push(copy.ok_or_else(|| ObjectError::corrupt(&self.manifest_key(id), lacks()))?);
            }
        }
        Ok(manifest)
    }

    /// Returns the head of a running or interrupted backup.
    pub(super) async fn checkpoint(&self) -> Result<Option<Manifest>> {
        if_intact(self.document(&self.checkpoint_key()).await)
    }
}

/// Treats a missing or corrupt object as none, for a caller that can do without it.
pub(super) fn if_intact<T>(read: Result<T, ObjectError>) -> Result<Option<T>> {
    match read {
        Err(ObjectError::NotFound { .. } | ObjectError::Corrupt { .. }) => Ok(None),
        read => Ok(Some(read?)),
    }
}
