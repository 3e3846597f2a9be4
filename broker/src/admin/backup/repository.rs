//! The backups of one cluster in a store: `manifests/<id>.json`, `segments/` and, during a backup, `checkpoint.json`.

use std::collections::BTreeMap;

use futures_util::TryStreamExt;

use super::manifest::Manifest;
use super::not_found;
use crate::admin::Result;
use crate::objects::{Bucket, Key, Layout, Listed, ObjectError, SegmentName};

pub(crate) struct Repository {
    pub(super) bucket: Bucket,
    pub(super) layout: Layout,
    pub(crate) cluster_id: String,
    /// The id of each backup, oldest first, with the time at which the store received its manifest.
    pub(crate) backups: BTreeMap<String, i64>,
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
    pub(crate) async fn discover(bucket: &Bucket, cluster_id: Option<&str>) -> Result<Vec<Self>> {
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

    pub(crate) fn newest(&self) -> Result<&str> {
        self.backups.keys().next_back().map(String::as_str).ok_or_else(|| not_found("there is no backup"))
    }

    pub(super) fn manifest_key(&self, id: &str) -> Key {
        self.layout.folder("manifests").join(format!("{id}.json"))
    }

    pub(super) fn checkpoint_key(&self) -> Key {
        self.layout.folder("checkpoint.json")
    }

    pub(crate) async fn manifest(&self, id: &str) -> Result<Manifest, ObjectError> {
        let key = self.manifest_key(id);
        let manifest: Manifest = self.bucket.get_document(&key).await?;
        if manifest.id() != id {
            return Err(ObjectError::corrupt(&key, format!("it describes backup {}", manifest.id())));
        }
        Ok(manifest)
    }

    /// Returns the manifest so far of a running or interrupted backup.
    pub(super) async fn checkpoint(&self) -> Result<Option<Manifest>> {
        if_intact(self.bucket.get_document(&self.checkpoint_key()).await)
    }

    pub(super) async fn segments(&self) -> Result<BTreeMap<SegmentName, Listed>> {
        let listed: Vec<_> = self.bucket.list(&self.layout.segments()).try_collect().await?;
        Ok(listed.into_iter().filter_map(|object| Some((self.layout.parse(&object.key)?, object))).collect())
    }
}

/// Treats a missing or corrupt manifest as none, for a caller that can copy the data again.
pub(super) fn if_intact(read: Result<Manifest, ObjectError>) -> Result<Option<Manifest>> {
    match read {
        Err(ObjectError::NotFound { .. } | ObjectError::Corrupt { .. }) => Ok(None),
        read => Ok(Some(read?)),
    }
}
