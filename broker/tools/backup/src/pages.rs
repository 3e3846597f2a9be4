//! The tree of pages that lists a partition's earlier segments. A copy grows with the logarithm of their number.
//!
//! 1. A copy that has pages lists its last segment itself.
//! 2. In a complete backup, no page lists a segment that ends at or below the log start offset.

use goatq_admin::Result;
use goatq_objects::{Key, ObjectError};
use goatq_protocol::{PartitionId, Uuid};
use serde::{Deserialize, Serialize};

use super::index::index_key;
use super::manifest::{PartitionCopy, Segment};
use super::repository::{Repository, if_intact};

/// Entries in a full page.
pub(super) const PAGE_ENTRIES: usize = 8;

/// The summary of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Page {
    pub(super) id: Uuid,
    /// 1 if it lists segments, and otherwise more than any page that it lists.
    pub(super) level: u8,
    pub(super) base_offset: i64,
    /// The end of its first segment.
    first_end: i64,
    pub(super) next_offset: i64,
    pub(super) segments: u64,
    pub(super) bytes: u64,
    pub(super) compacted_by_ms: Option<i64>,
}

/// The content of a page, in the order of the offsets.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Entries {
    pub(super) pages: Vec<Page>,
    pub(super) segments: Vec<Segment>,
}

impl Entries {
    fn summarize(&self, id: Uuid) -> Option<Page> {
        let segments = self.segments.iter().map(|segment| Page {
            id,
            level: 0,
            base_offset: segment.summary.base_offset,
            first_end: segment.summary.next_offset,
            next_offset: segment.summary.next_offset,
            segments: 1,
            bytes: segment.summary.seal.size,
            compacted_by_ms: segment.compacted_by_ms,
        });
        let all = self.pages.iter().copied().chain(segments).reduce(|all, next| Page {
            level: all.level.max(next.level),
            next_offset: next.next_offset,
            segments: all.segments.saturating_add(next.segments),
            bytes: all.bytes.saturating_add(next.bytes),
            compacted_by_ms: all.compacted_by_ms.max(next.compacted_by_ms),
            ..all
        })?;
        Some(Page { id, level: all.level.checked_add(1)?, ..all })
    }
}

impl Repository {
    pub(super) fn partition_folder(&self, (topic_id, partition): PartitionId) -> Key {
        self.layout.partition(topic_id, partition)
    }

    pub(super) fn page_key(&self, partition: PartitionId, page: &Page) -> Key {
        index_key(self.partition_folder(partition), page.id)
    }

    pub(super) async fn page(&self, partition: PartitionId, page: &Page) -> Result<Entries, ObjectError> {
        let entries: Entries = self.get_index(self.partition_folder(partition), page.id).await?;
        if entries.summarize(page.id) != Some(*page) {
            return Err(ObjectError::corrupt(&self.page_key(partition, page), "it is not the page that is listed"));
        }
        Ok(entries)
    }

    async fn put_page(&self, partition: PartitionId, entries: &Entries) -> Result<Option<Page>> {
        Ok(entries.summarize(self.put_index(self.partition_folder(partition), entries).await?))
    }

    /// Moves a copy's earlier entries into pages.
    pub(super) async fn fold(&self, partition: PartitionId, copy: &mut PartitionCopy) -> Result<()> {
        while copy.segments.len() > PAGE_ENTRIES {
            let segments = copy.segments.drain(..PAGE_ENTRIES).collect();
            copy.pages.extend(self.put_page(partition, &Entries { segments, ..Entries::default() }).await?);
            while let Some(first) = copy.pages.len().checked_sub(PAGE_ENTRIES)
                && copy.pages[first..].iter().all(|page| page.level == copy.pages[first].level)
            {
                let pages = copy.pages.split_off(first);
                copy.pages.extend(self.put_page(partition, &Entries { pages, ..Entries::default() }).await?);
            }
        }
        Ok(())
    }

    /// Removes the segments below the log start offset from a copy's pages. Returns false if a page is damaged.
    pub(super) async fn trim(&self, partition: PartitionId, copy: &mut PartitionCopy) -> Result<bool> {
        let start = copy.start_offset;
        while let Some(first) = copy.pages.first().filter(|page| page.first_end <= start) {
            let Some(mut entries) = if_intact(self.page(partition, first).await)? else {
                return Ok(false);
            };
            entries.pages.retain(|page| page.next_offset > start);
            entries.segments.retain(|segment| segment.summary.next_offset > start);
            if !entries.segments.is_empty() {
                entries.pages = Vec::from_iter(self.put_page(partition, &entries).await?);
            }
            copy.pages.splice(..1, entries.pages);
        }
        Ok(true)
    }

    /// Returns all segments of a copy, in order.
    pub(super) async fn segments_of(
        &self,
        partition: PartitionId,
        copy: &PartitionCopy,
    ) -> Result<Vec<Segment>, ObjectError> {
        let mut segments = copy.earlier.clone();
        let mut pages: Vec<_> = copy.pages.iter().rev().copied().collect();
        while let Some(page) = pages.pop() {
            let entries = self.page(partition, &page).await?;
            pages.extend(entries.pages.into_iter().rev());
            segments.extend(entries.segments);
        }
        segments.extend_from_slice(&copy.segments);
        Ok(segments)
    }

    /// Returns a copy's first segment that ends after `offset`.
    pub(super) async fn segment_at(
        &self,
        partition: PartitionId,
        copy: &PartitionCopy,
        offset: i64,
    ) -> Result<Option<Segment>, ObjectError> {
        let among = |segments: &[Segment]| segments.iter().find(|it| it.summary.next_offset > offset).cloned();
        let first_page = |pages: &[Page]| pages.iter().find(|page| page.next_offset > offset).copied();
        if let Some(segment) = among(&copy.earlier) {
            return Ok(Some(segment));
        }
        let mut page = first_page(&copy.pages);
        let mut segment = among(&copy.segments);
        while let Some(next) = page {
            let entries = self.page(partition, &next).await?;
            (page, segment) = (first_page(&entries.pages), among(&entries.segments));
        }
        Ok(segment)
    }
}
