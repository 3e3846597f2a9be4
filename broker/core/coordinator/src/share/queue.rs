//! The persisted state of a queue: a head and numbered pages, each a record of its own.
//!
//! A queue finishes records in any order, so its state can be far larger than a snapshot may be. The leader writes only
//! the pages that changed. Their content is the leader's business (`share::scheduler::ledger`).

use std::collections::BTreeMap;

use bytes::Bytes;
use goatq_rpc::queue_state::{QueueChange, QueueHead};

use super::error::ShareStateError;
use super::records::ShareValue;
use super::state::{ShareState, StateChange};
use crate::own::own_bytes;

/// The number of pages at which a leader stops taking in records.
pub const MAX_PAGES: usize = 1 << 18;
const MAX_PAGE_BYTES: usize = 32 << 10;

/// What a shard stores for a queue besides its snapshot.
///
/// The records of one request may span batches, of which a crash keeps any prefix. Each method orders its records so
/// that every prefix is a valid state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QueueState {
    /// Without a head, the pages are left over from an interrupted deletion.
    pub head: Option<QueueHead>,
    pub pages: BTreeMap<i64, Bytes>,
}

impl QueueState {
    /// Returns the records that start a new generation, and the resulting state.
    pub(super) fn load(&self, create: bool, now_ms: i64) -> (Vec<ShareValue>, Self) {
        let (mut records, head, pages) = match self.head {
            Some(head) => (Vec::new(), head, self.pages.clone()),
            None if create => (self.tombstones(), QueueHead::default(), BTreeMap::new()),
            None => return (self.tombstones(), Self::default()),
        };
        // The time keeps a generation from being used again after a deletion.
        let head = Some(QueueHead { generation: head.generation.saturating_add(1).max(now_ms), sequence: 0, ..head });
        records.push(ShareValue::QueueHead(head));
        (records, Self { head, pages })
    }

    /// Returns the records of a write. A write that changes nothing has none, and only checks for fencing.
    pub(crate) fn write(
        &self,
        before: &ShareState,
        leader_epoch: i32,
        change: QueueChange,
        now_ms: i64,
    ) -> Result<Vec<ShareValue>, ShareStateError> {
        let QueueChange { state_epoch, head, start_offset, delivery_complete_count, pages } = change;
        let summary =
            StateChange { state_epoch, leader_epoch, start_offset, delivery_complete_count, records: Vec::new() };
        let mut after = before.write(&summary, now_ms)?;
        let stored =
            self.head.filter(|stored| stored.generation == head.generation && stored.sequence <= head.sequence);
        let stored = stored.ok_or(ShareStateError::FencedState)?;
        if !(0..=head.end_offset).contains(&start_offset) {
            return Err(ShareStateError::InvalidBatch);
        }
        // A leader passes its limit by up to one scan, and this write may delete as many pages as it adds.
        let added = pages.iter().filter(|page| !page.data.is_empty() && !self.pages.contains_key(&page.number));
        if self.pages.len() + added.count() > 3 * MAX_PAGES
            || pages.iter().any(|page| page.number < 0 || page.data.len() > MAX_PAGE_BYTES)
        {
            return Err(ShareStateError::TooManyBatches);
        }
        // Writes are in order, so the start offset may follow a truncated log. The pages replace the state batches.
        after.progress.start_offset = start_offset;
        after.progress.delivery_complete_count = delivery_complete_count;
        after.progress.records = Default::default();
        if pages.is_empty()
            && after.progress == before.progress
            && head == (QueueHead { sequence: head.sequence, ..stored })
        {
            return Ok(Vec::new());
        }
        let pages = pages.into_iter().filter(|page| !page.data.is_empty() || self.pages.contains_key(&page.number));
        let pages = pages
            .map(|page| ShareValue::QueuePage(page.number, (!page.data.is_empty()).then(|| own_bytes(&page.data))));
        Ok(pages.chain([ShareValue::QueueHead(Some(head)), ShareValue::State(Some(Box::new(after)))]).collect())
    }

    /// Returns the records that delete this state.
    pub(super) fn tombstones(&self) -> Vec<ShareValue> {
        let head = self.head.map(|_| ShareValue::QueueHead(None));
        head.into_iter().chain(self.pages.keys().map(|number| ShareValue::QueuePage(*number, None))).collect()
    }
}
