//! Rebuilds a lost or damaged page of a manifest from the objects that it listed.
//!
//! If all of them exist, the page is the same as before. Otherwise it has a *gap* for each range without an object: an
//! entry whose object does not exist. A gap is then repaired or reported like any lost object.

use futures_util::TryStreamExt;
use goatq_metadata::record::RemoteEntry;
use goatq_objects::{Listed, ObjectError, SegmentReader};
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use super::manifest::{ObjectId, PAGE_ENTRIES, summarize};
use super::{RemoteLog, Result, is_damage};

/// Most objects that a rebuilt page lists.
const MAX_CANDIDATES: usize = 65_536;
/// Most combinations of objects that are compared with the page's checksum.
const MAX_CHOICES: usize = 1024;
/// An object that seems corrupt is read this often before a gap takes its place.
const READS: usize = 5;

/// The document of a page.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Page {
    Original(Vec<RemoteEntry>),
    Rebuilt { replaces: RemoteEntry, entries: Vec<RemoteEntry> },
}

impl Page {
    /// Returns the page's own entry, and those that it lists.
    pub(super) fn into_parts(self, id: Uuid) -> (Option<RemoteEntry>, Vec<RemoteEntry>) {
        match self {
            Self::Original(entries) => (summarize(&entries, id), entries),
            Self::Rebuilt { replaces, entries } => (Some(replaces), entries),
        }
    }
}

/// Returns whether an entry stands for segments that were lost together with their page.
pub fn is_gap(entry: &RemoteEntry) -> bool {
    entry.level == 0 && entry.object_bytes == 0
}

impl RemoteLog {
    /// Writes a page again. It has gaps where objects are missing.
    pub async fn rebuild_page(&self, page: RemoteEntry) -> Result<()> {
        let mut candidates = self.candidates(page).await?;
        candidates.sort_by_key(|entry| (entry.base_offset, entry.id));
        candidates.dedup_by_key(|entry| entry.id);
        let document = match choose(&candidates, page) {
            Some(entries) => Page::Original(entries),
            None => Page::Rebuilt { replaces: page, entries: with_gaps(&candidates, page, self.manifest.start_offset) },
        };
        self.store.bucket().await?.put_document(&self.key(&page), &document).await?;
        self.read_page(page).await.map(drop)
    }

    /// Returns an entry for each readable object of the next lower level within a page's offsets.
    async fn candidates(&self, page: RemoteEntry) -> Result<Vec<RemoteEntry>> {
        let layout = if page.level > 1 { self.layout.pages() } else { self.layout.clone() };
        let folder = layout.partition(self.manifest.topic_id, self.manifest.partition_id);
        let mut objects = self.store.bucket().await?.list(&folder);
        let mut candidates = Vec::new();
        let level = page.level - 1;
        while let Some(object) = objects.try_next().await? {
            let Some(ObjectId { name, .. }) = ObjectId::parse(&self.layout, &object.key) else { continue };
            let child = RemoteEntry { id: name.id, base_offset: name.base_offset, level, ..RemoteEntry::default() };
            if !(page.base_offset..page.end_offset).contains(&name.base_offset)
                || !object.key.as_ref().starts_with(self.key(&child).as_ref())
            {
                continue;
            }
            for _ in 0..READS {
                match self.describe(child, &object, page).await {
                    Err(error) if is_damage(&error) => continue,
                    found => {
                        candidates.extend(found?.filter(|it| it.level == level && it.end_offset <= page.end_offset))
                    }
                }
                break;
            }
            if candidates.len() > MAX_CANDIDATES {
                return Err(ObjectError::corrupt(&self.key(&page), "it listed too many objects to rebuild it"));
            }
        }
        Ok(candidates)
    }

    /// Completes the entry of an object from its content. The positions of a segment start at 0.
    async fn describe(&self, child: RemoteEntry, object: &Listed, page: RemoteEntry) -> Result<Option<RemoteEntry>> {
        let bucket = self.store.bucket().await?;
        if child.level > 0 {
            return Ok(bucket.get_document::<Page>(&object.key).await?.into_parts(child.id).0);
        }
        let (reader, seal) = SegmentReader::open_unsealed(bucket, object.key.clone(), object.size).await?;
        let max_timestamp = reader.blocks().iter().map(|block| block.max_timestamp).max().unwrap_or(-1);
        Ok(reader.blocks().last().map(|last| RemoteEntry {
            end_position: (seal.size - u64::from(seal.footer_bytes)).cast_signed(),
            end_offset: last.next_offset,
            max_timestamp,
            retention_timestamp: if max_timestamp < 0 { page.retention_timestamp } else { max_timestamp },
            object_bytes: seal.size.cast_signed(),
            footer_bytes: seal.footer_bytes.cast_signed(),
            checksum: seal.checksum.cast_signed(),
            ..child
        }))
    }
}

fn bytes(entry: &RemoteEntry) -> i64 {
    entry.end_position.saturating_sub(entry.base_position)
}

/// Picks the entries that match the page's checksum. Failed uploads may have left others at the same offsets.
fn choose(candidates: &[RemoteEntry], page: RemoteEntry) -> Option<Vec<RemoteEntry>> {
    let mut choices: Vec<Vec<RemoteEntry>> = vec![Vec::new()];
    for same_offset in candidates.chunk_by(|a, b| a.base_offset == b.base_offset).take(PAGE_ENTRIES) {
        let extended = choices.iter().flat_map(|choice| {
            same_offset.iter().map(move |entry| {
                let base_position = choice.last().map_or(page.base_position, |last| last.end_position);
                let end_position = base_position.saturating_add(bytes(entry));
                [&choice[..], &[RemoteEntry { base_position, end_position, ..*entry }]].concat()
            })
        });
        choices = extended.take(MAX_CHOICES).collect();
    }
    let mut choices = choices.into_iter().flat_map(|entries| [entries.clone(), with_jumps(entries, page)]);
    choices.find(|entries| summarize(entries, page.id) == Some(page))
}

/// Lets each entry reach to the next. An object does not show that the offsets jump after its last batch.
fn with_jumps(mut entries: Vec<RemoteEntry>, page: RemoteEntry) -> Vec<RemoteEntry> {
    let mut end_offset = page.end_offset;
    for entry in entries.iter_mut().rev() {
        entry.end_offset = std::mem::replace(&mut end_offset, entry.base_offset);
    }
    entries
}

/// Covers a page's offsets from `start` with sorted candidates and gaps. Of two candidates that overlap, either may be
/// from another history of the cluster, so neither counts.
fn with_gaps(candidates: &[RemoteEntry], page: RemoteEntry, start: i64) -> Vec<RemoteEntry> {
    let level = page.level - 1;
    let gap = |base_offset: i64, end_offset| {
        // Every replica derives the same id, with the page's revision.
        let salt = (u128::from(page.level.unsigned_abs()) << 64) | u128::from(base_offset.unsigned_abs());
        let id = Uuid::from_u128(page.id.to_u128() ^ salt);
        RemoteEntry { id, level, base_offset, end_offset, base_position: 0, end_position: 0, checksum: 0, ..page }
    };
    let mut entries = Vec::new();
    let mut next = page.base_offset.max(start);
    let mut reached = i64::MIN;
    for (index, entry) in candidates.iter().enumerate() {
        let overlaps = entry.base_offset < reached
            || candidates.get(index + 1).is_some_and(|following| following.base_offset < entry.end_offset);
        reached = reached.max(entry.end_offset);
        if !overlaps && entry.end_offset > next {
            entries.extend((next < entry.base_offset).then(|| gap(next, entry.base_offset)));
            entries.push(*entry);
            next = entry.end_offset;
        }
    }
    entries.extend((next < page.end_offset).then(|| gap(next, page.end_offset)));
    let mut position = page.end_position;
    for entry in entries.iter_mut().rev() {
        // A page that exists vouches for its own positions.
        if level == 0 || entry.checksum == 0 {
            (entry.base_position, entry.end_position) = (position.saturating_sub(bytes(entry)), position);
        }
        position = entry.base_position;
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(base_offset: i64, id: u128) -> RemoteEntry {
        let (id, end_offset) = (Uuid::from_u128(id), base_offset + 10);
        RemoteEntry { id, base_offset, end_offset, end_position: 5, object_bytes: 9, ..RemoteEntry::default() }
    }

    #[test]
    fn the_checksum_tells_an_upload_from_the_leftover_of_a_failed_one() {
        let placed = |n: i64| RemoteEntry { base_position: 5 * n, end_position: 5 * n + 5, ..segment(10 * n, 7) };
        let original: Vec<_> = (0..16).map(placed).collect();
        let mut candidates: Vec<_> = (0..16).map(|n| segment(10 * n, 7)).collect();
        candidates.insert(3, segment(30, 6));
        assert_eq!(choose(&candidates, summarize(&original, Uuid::ZERO).unwrap()), Some(original));
    }

    #[test]
    fn a_jump_in_offsets_is_no_lost_segment() {
        let candidates = [segment(0, 1), segment(1 << 32, 2)];
        let original = vec![
            RemoteEntry { end_offset: 1 << 32, ..candidates[0] },
            RemoteEntry { end_offset: 1 << 33, base_position: 5, end_position: 10, ..candidates[1] },
        ];
        assert_eq!(choose(&candidates, summarize(&original, Uuid::ZERO).unwrap()), Some(original));
    }

    #[test]
    fn gaps_cover_what_is_lost_or_ambiguous_but_not_what_has_expired() {
        let page = RemoteEntry { level: 1, end_offset: 70, end_position: 35, ..RemoteEntry::default() };
        let entries = with_gaps(&[segment(10, 1), segment(30, 2), segment(35, 3), segment(50, 4)], page, 15);
        let found: Vec<_> = entries.iter().map(|entry| (entry.base_offset, entry.end_offset, is_gap(entry))).collect();
        assert_eq!(found, [(10, 20, false), (20, 50, true), (50, 60, false), (60, 70, true)]);
        assert_ne!(entries[1].id, entries[3].id);
    }
}
