//! The persisted state of a queue: a head and numbered pages, each a record of its own (format level 2).
//!
//! A queue finishes records in any order, so its state can be far larger than a snapshot may be. The leader writes only
//! the pages that changed. Their content is the leader's business (`share::scheduler::ledger`).

use std::collections::BTreeMap;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::message::write_share_group_state::StateBatch;
use goatq_protocol::wire::Message;

use super::error::ShareStateError;
use super::records::ShareValue;
use super::state::{ShareState, StateChange};
use crate::coordinator::own::own_bytes;

/// The private version of Envelope that carries [`QueueStateRequest`].
pub(crate) const VERSION: i16 = 10_005;
/// The number of pages at which a leader stops taking in records.
pub(crate) const MAX_PAGES: usize = 1 << 18;
const MAX_PAGE_BYTES: usize = 16 << 10;

/// The part of a queue's state that every write replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Message)]
#[message(versions = "0", flexible = "0+")]
pub(crate) struct QueueHead {
    /// Grows with each load, which fences writes from earlier loads in the same leader epoch.
    pub(crate) generation: i64,
    /// Orders the writes of one generation.
    pub(crate) sequence: i64,
    /// The pages describe the offsets below this one. -1 before the first write.
    #[field(default = "-1")]
    pub(crate) end_offset: i64,
    /// The number of records that were dead-lettered.
    pub(crate) dead_lettered: i64,
}

/// A page. In a write, empty data deletes it.
#[derive(Debug, Clone, PartialEq, Message)]
pub(crate) struct QueuePage {
    pub(crate) number: i64,
    pub(crate) data: Bytes,
}

/// A state update from a queue's leader.
#[derive(Debug, Clone, PartialEq, Message)]
pub(crate) struct QueueChange {
    pub(crate) state_epoch: i32,
    pub(crate) head: QueueHead,
    pub(crate) start_offset: i64,
    pub(crate) delivery_complete_count: i32,
    pub(crate) pages: Vec<QueuePage>,
}

/// Writes `change`, or loads the share partition if there is none.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
pub(crate) struct QueueStateRequest {
    pub(crate) group_id: ByteString,
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) leader_epoch: i32,
    /// Whether a load gives the share partition a head if it has none.
    pub(crate) create: bool,
    pub(crate) change: Option<QueueChange>,
}

/// Only `error_code` is set in the response to a write.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10005", flexible = "10005+")]
pub(crate) struct QueueStateResponse {
    pub(crate) error_code: i16,
    pub(crate) state_epoch: i32,
    pub(crate) start_offset: i64,
    pub(crate) state_batches: Vec<StateBatch>,
    pub(crate) head: Option<QueueHead>,
    pub(crate) pages: Vec<QueuePage>,
}

/// What a shard stores for a queue besides its snapshot.
///
/// The records of one request may span batches, of which a crash keeps any prefix. Each method orders its records so
/// that every prefix is a valid state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct QueueState {
    /// Without a head, the pages are left over from an interrupted deletion.
    pub(crate) head: Option<QueueHead>,
    pub(crate) pages: BTreeMap<i64, Bytes>,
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
    pub(super) fn write(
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
