//! What stands in for a lost or damaged object.
//!
//! A replica's second upload of a segment has the same batches, but its footer may differ from the one that the manifest
//! seals. It goes to the folder `<segment's key>.replacements`, where readers look if the segment does not open.

use futures_util::TryStreamExt;
use goatq_controller::record::RemoteEntry;

use super::manifest::{ObjectId, PAGE_ENTRIES, REPLACEMENTS_SUFFIX, seal, summarize};
use super::{RemoteLog, Result};
use crate::objects::{Bucket, Key, ObjectError, SegmentReader};

/// Most replacements of a segment that are tried. More than one exist only during a repair.
const MAX_REPLACEMENTS: usize = 64;
/// Most objects that are read to rebuild a page, and most combinations of them that are tried.
const MAX_CANDIDATES: usize = 1024;

/// Returns whether an error is about the object, not about the store.
pub(crate) fn is_damage(error: &ObjectError) -> bool {
    matches!(error, ObjectError::NotFound { .. } | ObjectError::Corrupt { .. })
}

fn folder(segment: &Key) -> Result<Key> {
    Key::parse(format!("{segment}{REPLACEMENTS_SUFFIX}")).map_err(|error| ObjectError::corrupt(segment, error))
}

/// Returns the keys of a segment's replacements, oldest first.
async fn list(bucket: &Bucket, segment: &Key) -> Result<Vec<Key>> {
    let (mut objects, mut keys) = (bucket.list(&folder(segment)?), Vec::new());
    while let Some(object) = objects.try_next().await? {
        keys.insert(keys.partition_point(|key| *key < object.key), object.key);
        keys.drain(..keys.len().saturating_sub(MAX_REPLACEMENTS));
    }
    Ok(keys)
}

async fn size(bucket: &Bucket, key: &Key) -> Result<u64> {
    bucket.size(key).await?.ok_or_else(|| ObjectError::NotFound { key: key.to_string() })
}

async fn open_replacement(bucket: &Bucket, key: &Key, segment: &RemoteEntry) -> Result<SegmentReader> {
    let reader = SegmentReader::open_unsealed(bucket, key.clone(), size(bucket, key).await?).await?.0;
    let offsets = segment.base_offset..=segment.end_offset;
    match reader
        .blocks()
        .iter()
        .all(|block| offsets.contains(&block.base_offset) && offsets.contains(&block.next_offset))
    {
        true => Ok(reader),
        false => Err(ObjectError::corrupt(key, "it has the records of another segment")),
    }
}

/// Opens a segment or else its first replacement that opens.
pub(super) async fn open(bucket: &Bucket, key: Key, segment: &RemoteEntry) -> Result<SegmentReader> {
    let damage = match SegmentReader::open(bucket, key.clone(), seal(segment)).await {
        Err(error) if is_damage(&error) => error,
        result => return result,
    };
    for replacement in list(bucket, &key).await? {
        match open_replacement(bucket, &replacement, segment).await {
            Err(error) if is_damage(&error) => {}
            result => return result,
        }
    }
    Err(damage)
}

impl RemoteLog {
    /// Returns the keys of an object's replacements, oldest first. A page has none.
    pub(crate) async fn replacements(&self, entry: &RemoteEntry) -> Result<Vec<Key>> {
        if entry.level > 0 { Ok(Vec::new()) } else { list(self.store.bucket()?, &self.key(entry)).await }
    }

    /// Returns a key that sorts after those of the segment's replacements.
    pub(crate) async fn next_replacement(&self, segment: &RemoteEntry, random: u64) -> Result<Key> {
        let number = |key: &Key| key.filename()?.split_once('-')?.0.parse::<u32>().ok();
        let next = self.replacements(segment).await?.iter().filter_map(number).max().map_or(0, |n| n.saturating_add(1));
        Ok(folder(&self.key(segment))?.join(format!("{next:010}-{random:016x}")))
    }

    /// Returns whether the store has an object or a replacement of it.
    pub(crate) async fn has_object(&self, entry: &RemoteEntry) -> Result<bool> {
        Ok(self.store.bucket()?.size(&self.key(entry)).await?.is_some() || !self.replacements(entry).await?.is_empty())
    }

    /// Opens a segment itself, or one of its replacements.
    pub(crate) async fn open_one(&self, segment: &RemoteEntry, replacement: Option<&Key>) -> Result<SegmentReader> {
        let (bucket, key) = (self.store.bucket()?, self.key(segment));
        if let Some(key) = replacement {
            return open_replacement(bucket, key, segment).await;
        }
        // A read beyond the end of a truncated object fails like an outage.
        match (size(bucket, &key).await?, seal(segment)) {
            (size, seal) if size == seal.size => SegmentReader::open(bucket, key, seal).await,
            (size, seal) => Err(ObjectError::corrupt(&key, format!("it has {size} bytes instead of {}", seal.size))),
        }
    }

    /// Writes a page again from the objects that it listed. Returns `false` if one of them is gone.
    pub(crate) async fn rebuild_page(&self, page: RemoteEntry) -> Result<bool> {
        let bucket = self.store.bucket()?;
        let layout = if page.level > 1 { self.layout.pages() } else { self.layout.clone() };
        let mut objects = bucket.list(&layout.partition(self.manifest.topic_id, self.manifest.partition_id));
        let mut candidates: Vec<RemoteEntry> = Vec::new();
        while let Some(object) = objects.try_next().await? {
            let Some(ObjectId(name)) = ObjectId::parse(&self.layout, &object.key) else { continue };
            let level = page.level - 1;
            let child = RemoteEntry { id: name.id, base_offset: name.base_offset, level, ..RemoteEntry::default() };
            if (page.base_offset..page.end_offset).contains(&name.base_offset)
                && object.key.as_ref().starts_with(self.key(&child).as_ref())
                && candidates.len() < MAX_CANDIDATES
            {
                match self.describe(child, &object.key, object.size, page).await {
                    Err(error) if is_damage(&error) => {}
                    described => candidates.extend(described?.filter(|child| child.level == level)),
                }
            }
        }
        let Some(entries) = choose(candidates, page) else { return Ok(false) };
        bucket.put_document(&self.key(&page), &entries).await?;
        self.read_page(page).await.map(|_| true)
    }

    /// Completes the entry of an object from its content. The positions of a segment start at 0.
    async fn describe(
        &self,
        child: RemoteEntry,
        key: &Key,
        size: u64,
        page: RemoteEntry,
    ) -> Result<Option<RemoteEntry>> {
        let bucket = self.store.bucket()?;
        if child.level > 0 {
            return Ok(summarize(&bucket.get_document::<Vec<RemoteEntry>>(key).await?, child.id));
        }
        let (reader, seal) = SegmentReader::open_unsealed(bucket, key.clone(), size).await?;
        let max_timestamp = reader.blocks().iter().map(|block| block.max_timestamp).max().unwrap_or(-1);
        Ok(Some(RemoteEntry {
            end_position: (seal.size - u64::from(seal.footer_bytes)).cast_signed(),
            end_offset: reader.blocks().last().map_or(child.base_offset, |block| block.next_offset),
            max_timestamp,
            retention_timestamp: if max_timestamp < 0 { page.retention_timestamp } else { max_timestamp },
            object_bytes: seal.size.cast_signed(),
            footer_bytes: seal.footer_bytes.cast_signed(),
            checksum: seal.checksum.cast_signed(),
            ..child
        }))
    }
}

/// Picks the entries that the page's own entry vouches for. Failed uploads may have left others at the same offsets.
fn choose(mut candidates: Vec<RemoteEntry>, page: RemoteEntry) -> Option<Vec<RemoteEntry>> {
    candidates.sort_by_key(|entry| entry.base_offset);
    let mut choices: Vec<Vec<RemoteEntry>> = vec![Vec::new()];
    for same_offset in candidates.chunk_by(|a, b| a.base_offset == b.base_offset) {
        let extended = choices.iter().flat_map(|choice| {
            same_offset.iter().map(move |entry| {
                let base_position = choice.last().map_or(page.base_position, |last| last.end_position);
                let end_position = base_position.saturating_add(entry.end_position.saturating_sub(entry.base_position));
                [&choice[..], &[RemoteEntry { base_position, end_position, ..*entry }]].concat()
            })
        });
        choices = extended.take(MAX_CANDIDATES).collect();
    }
    choices.into_iter().find(|entries| entries.len() == PAGE_ENTRIES && summarize(entries, page.id) == Some(page))
}
