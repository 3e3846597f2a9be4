//! Finds a partition's objects.
//!
//! The manifest is a tree. Its root is in the metadata and has about [`PAGE_ENTRIES`] entries for each level at most.
//! Older entries are in pages in the store, so the metadata grows with the logarithm of the number of segments.

use std::sync::Arc;

use futures_util::FutureExt;
use goatq_config::tiering::is_enabled;
use goatq_metadata::image::{ConfigResource, MetadataImage};
use goatq_metadata::record::{RemoteEntry, RemoteLogRecord};
use goatq_objects::{Key, Layout, ObjectError, Seal, SegmentName, SegmentReader};
use goatq_protocol::Uuid;

use super::rebuild::Page;
use super::{RemoteStore, Result, is_damage, is_gap, replacement};

/// Entries in a page.
pub(super) const PAGE_ENTRIES: usize = 16;
const SEGMENT_SUFFIX: &str = ".segment";
const PAGE_SUFFIX: &str = ".manifest";
pub(super) const REPLACEMENTS_SUFFIX: &str = ".replacements";
/// The random bits of an object's id. The others hold the revision.
const RANDOM_BITS: u32 = 88;

/// Identifies one of a partition's objects.
#[derive(Debug, Clone, Copy)]
pub struct ObjectId {
    pub(super) name: SegmentName,
    is_replacement: bool,
}

impl ObjectId {
    /// Returns `None` for a key that this cluster's tiered storage cannot have written. A replacement has the id of its
    /// segment.
    pub fn parse(layout: &Layout, key: &Key) -> Option<Self> {
        if let Some(segment) = key.as_ref().rsplit_once('/')?.0.strip_suffix(REPLACEMENTS_SUFFIX) {
            return layout.parse(&Key::parse(segment).ok()?).map(|name| Self { name, is_replacement: true });
        }
        match key.as_ref().strip_suffix(PAGE_SUFFIX) {
            Some(stem) => layout.pages().parse(&Key::parse(format!("{stem}{SEGMENT_SUFFIX}")).ok()?),
            None => layout.parse(key),
        }
        .map(|name| Self { name, is_replacement: false })
    }

    /// Returns the only revision of the manifest at which the controller accepts the object.
    pub fn revision(self) -> i64 {
        (self.name.id.to_u128() >> RANDOM_BITS) as i64
    }
}

/// A partition's remote log, as of one metadata image.
pub struct RemoteLog {
    pub store: Arc<RemoteStore>,
    pub layout: Layout,
    pub manifest: Arc<RemoteLogRecord>,
    /// `remote.storage.enable`. Without it the manifest is empty, but objects may remain to be deleted.
    pub enabled: bool,
}

impl RemoteLog {
    /// Returns `None` for a partition that has neither tiered storage nor a manifest.
    pub fn of(
        store: &Arc<RemoteStore>,
        image: &MetadataImage,
        topic: &str,
        (topic_id, partition_id): (Uuid, i32),
    ) -> Option<Self> {
        let enabled = image.config(&ConfigResource::topic(topic)).is_some_and(is_enabled);
        let empty = || Arc::new(RemoteLogRecord { topic_id, partition_id, ..RemoteLogRecord::default() });
        let manifest =
            image.topics.remote_logs().get(topic_id, partition_id).cloned().or_else(|| enabled.then(empty))?;
        Some(Self { store: store.clone(), layout: Layout::tiered(&image.cluster_id), manifest, enabled })
    }

    /// Returns an id for an object that is to be added to this revision of the manifest.
    pub fn new_id(&self, random: Uuid) -> Uuid {
        let revision = u128::from(self.manifest.revision.unsigned_abs());
        Uuid::from_u128((revision << RANDOM_BITS) | (random.to_u128() % (1 << RANDOM_BITS)))
    }

    pub fn key(&self, entry: &RemoteEntry) -> Key {
        let RemoteLogRecord { topic_id, partition_id: partition, .. } = *self.manifest;
        let key =
            self.layout.segment(&SegmentName { topic_id, partition, base_offset: entry.base_offset, id: entry.id });
        // See `Layout::pages`.
        if entry.level == 0 { key } else { key.as_ref().replace(SEGMENT_SUFFIX, PAGE_SUFFIX).into() }
    }

    /// Returns the leader epoch of the remote record at `offset`.
    pub fn epoch_at(&self, offset: i64) -> Option<i32> {
        self.manifest.epochs.iter().rfind(|epoch| epoch.start_offset <= offset).map(|epoch| epoch.epoch)
    }

    /// Reads a segment's footer from the store. See [`RemoteStore::bucket`] for where it may run.
    pub fn open(&self, segment: &RemoteEntry) -> impl Future<Output = Result<SegmentReader>> + Send + use<> {
        let store = self.store.clone();
        let key = self.key(segment);
        let segment = *segment;
        async move { replacement::open(store.bucket().await?, key, &segment).await }
    }

    /// Like [`Self::open`], through the cache.
    pub(super) async fn footer(&self, segment: &RemoteEntry) -> Result<Arc<SegmentReader>> {
        let bytes = segment.footer_bytes.cast_unsigned().into();
        self.store.footers.get((segment.id, 0, 0), bytes, || self.open(segment).boxed()).await
    }

    /// Reads the entries of a page from the store.
    pub fn read_page(&self, page: RemoteEntry) -> impl Future<Output = Result<Vec<RemoteEntry>>> + Send + use<> {
        let store = self.store.clone();
        let key = self.key(&page);
        async move {
            let (own, entries) = store.bucket().await?.get_document::<Page>(&key).await?.into_parts(page.id);
            match own == Some(page) {
                true => Ok(entries),
                false => Err(ObjectError::corrupt(&key, "it is not the page that the manifest lists")),
            }
        }
    }

    /// Like [`Self::read_page`], through the cache.
    pub async fn page(&self, page: RemoteEntry) -> Result<Arc<Vec<RemoteEntry>>> {
        self.store.pages.get((page.id, 0, 0), 0, || self.read_page(page).boxed()).await
    }

    /// Drops a page from the cache, because it may have been rebuilt.
    pub fn forget_page(&self, page: &RemoteEntry) {
        self.store.pages.forget((page.id, 0, 0));
    }

    /// If a level of the root is full, writes its oldest entries to a page, reads that back and returns its entry.
    pub async fn write_page(&self, id: Uuid) -> Result<Option<RemoteEntry>> {
        let mut levels = self.manifest.entries.chunk_by(|a, b| a.level == b.level);
        let entries = levels.find_map(|level| level.get(..PAGE_ENTRIES)).unwrap_or_default();
        let Some(page) = summarize(entries, id) else { return Ok(None) };
        self.store.bucket().await?.put_document(&self.key(&page), &entries).await?;
        self.page(page).await.map(|_| Some(page))
    }

    /// Returns the first segment that ends above `offset` and the log start, and that matches. A page must match if any
    /// of its entries does.
    pub async fn find(
        &self,
        offset: i64,
        mut matches: impl FnMut(&RemoteEntry) -> bool,
    ) -> Result<Option<RemoteEntry>> {
        let offset = offset.max(self.manifest.start_offset);
        let mut stack: Vec<RemoteEntry> = self.manifest.entries.iter().rev().copied().collect();
        while let Some(entry) = stack.pop() {
            match entry.level {
                _ if entry.end_offset <= offset || !matches(&entry) => {}
                0 => return Ok(Some(entry)),
                _ => stack.extend(self.page(entry).await?.iter().rev()),
            }
        }
        Ok(None)
    }

    /// Returns the segment that contains `offset`, or else the next one.
    pub async fn segment_at(&self, offset: i64) -> Result<Option<RemoteEntry>> {
        self.find(offset, |_| true).await
    }

    /// Returns the offset after the object that has `offset`, without waiting for the store. That object is a page of
    /// the manifest if the segment's entry is not at hand.
    pub fn object_end(&self, offset: i64) -> Option<i64> {
        let mut end = None;
        let visit = |entry: &RemoteEntry| {
            end = Some(entry.end_offset);
            true
        };
        let _ = self.find(offset, visit).now_or_never();
        end
    }

    /// Returns whether the manifest still needs an object.
    pub async fn lists(&self, ObjectId { name, is_replacement }: ObjectId) -> Result<bool> {
        // A replacement may fill a gap that the cached page does not show, and a gap may hide a damaged segment.
        let manifest = &self.manifest;
        let mut is_listed =
            is_replacement && (manifest.start_offset..manifest.end_offset()).contains(&name.base_offset);
        let visit = |entry: &RemoteEntry| {
            is_listed |= entry.id == name.id || is_gap(entry);
            true
        };
        self.find(name.base_offset, visit).await?;
        Ok(is_listed)
    }

    /// Returns whether the manifest needs an entry of an earlier revision, or a damaged page hides the answer.
    pub async fn may_list(&self, &RemoteEntry { id, base_offset, .. }: &RemoteEntry) -> Result<bool> {
        let RemoteLogRecord { topic_id, partition_id: partition, .. } = *self.manifest;
        match self
            .lists(ObjectId { name: SegmentName { topic_id, partition, base_offset, id }, is_replacement: false })
            .await
        {
            Err(error) if is_damage(&error) => Ok(true),
            result => result,
        }
    }
}

pub(super) fn seal(segment: &RemoteEntry) -> Seal {
    Seal {
        size: segment.object_bytes.cast_unsigned(),
        footer_bytes: segment.footer_bytes.cast_unsigned(),
        checksum: segment.checksum.cast_unsigned(),
    }
}

/// Returns the entry of a page that lists `entries`.
pub(super) fn summarize(entries: &[RemoteEntry], id: Uuid) -> Option<RemoteEntry> {
    let first = entries.first()?;
    let last = entries.last()?;
    Some(RemoteEntry {
        id,
        level: entries.iter().map(|entry| entry.level).max()?.checked_add(1)?,
        base_offset: first.base_offset,
        end_offset: last.end_offset,
        base_position: first.base_position,
        end_position: last.end_position,
        max_timestamp: entries.iter().map(|entry| entry.max_timestamp).max()?,
        retention_timestamp: entries.iter().map(|entry| entry.retention_timestamp).max()?,
        checksum: entries.iter().fold(0, |crc, entry| crc32c::crc32c_append(crc, &entry.id.0)).cast_signed(),
        ..RemoteEntry::default()
    })
}
