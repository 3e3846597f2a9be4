//! What stands in for a lost or damaged segment.
//!
//! A replica's second upload of a segment has the same batches, but its footer may differ from the one that the manifest
//! seals. It goes to the folder `<segment's key>.replacements`, where readers look if the segment does not open.

use futures_util::TryStreamExt;
use goatq_metadata::record::RemoteEntry;
use goatq_objects::{Bucket, Key, ObjectError, SegmentReader};

use super::manifest::{REPLACEMENTS_SUFFIX, seal};
use super::{RemoteLog, Result};

/// Most replacements of a segment that are tried. More than one exist only during a repair.
const MAX_REPLACEMENTS: usize = 64;

/// Returns whether an error is about the object, not about the store.
pub fn is_damage(error: &ObjectError) -> bool {
    matches!(error, ObjectError::NotFound { .. } | ObjectError::Corrupt { .. })
}

fn folder(segment: &Key) -> Result<Key> {
    Key::parse(format!("{segment}{REPLACEMENTS_SUFFIX}")).map_err(|error| ObjectError::corrupt(segment, error))
}

/// Returns the keys of a segment's replacements, oldest first.
async fn list(bucket: &Bucket, segment: &Key) -> Result<Vec<Key>> {
    let mut objects = bucket.list(&folder(segment)?);
    let mut keys = Vec::new();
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
    let corruption = match SegmentReader::open(bucket, key.clone(), seal(segment)).await {
        Err(error) if is_damage(&error) => error,
        result => return result,
    };
    for replacement in list(bucket, &key).await? {
        match open_replacement(bucket, &replacement, segment).await {
            Err(error) if is_damage(&error) => {}
            result => return result,
        }
    }
    Err(corruption)
}

impl RemoteLog {
    /// Returns the keys of an object's replacements, oldest first. A page has none.
    pub async fn replacements(&self, entry: &RemoteEntry) -> Result<Vec<Key>> {
        if entry.level > 0 { Ok(Vec::new()) } else { list(self.store.bucket().await?, &self.key(entry)).await }
    }

    /// Returns a key that sorts after those of the segment's replacements.
    pub async fn next_replacement(&self, segment: &RemoteEntry, random: u64) -> Result<Key> {
        let number = |key: &Key| key.filename()?.split_once('-')?.0.parse::<u32>().ok();
        let next = self.replacements(segment).await?.iter().filter_map(number).max().map_or(0, |n| n.saturating_add(1));
        Ok(folder(&self.key(segment))?.join(format!("{next:010}-{random:016x}")))
    }

    /// Returns whether the store has an object or a replacement of it.
    pub async fn has_object(&self, entry: &RemoteEntry) -> Result<bool> {
        Ok(self.store.bucket().await?.size(&self.key(entry)).await?.is_some()
            || !self.replacements(entry).await?.is_empty())
    }

    /// Opens a segment itself, or one of its replacements.
    pub async fn open_one(&self, segment: &RemoteEntry, replacement: Option<&Key>) -> Result<SegmentReader> {
        let bucket = self.store.bucket().await?;
        let key = self.key(segment);
        if let Some(key) = replacement {
            return open_replacement(bucket, key, segment).await;
        }
        // A read beyond the end of a truncated object fails like an outage.
        match (size(bucket, &key).await?, seal(segment)) {
            (size, seal) if size == seal.size => SegmentReader::open(bucket, key, seal).await,
            (size, seal) => Err(ObjectError::corrupt(&key, format!("it has {size} bytes instead of {}", seal.size))),
        }
    }
}
