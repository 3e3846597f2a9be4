//! QueueBacklog: purges, examines and copies the unfinished records of a queue in one partition.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

use crate::queue_state::QueuePage;

/// The private version of Envelope.
pub const VERSION: i16 = 10_022;

/// On the leader: finishes all records that no worker holds.
pub const PURGE: i8 = 0;
/// On the leader: counts the records that the queue would filter or expire after `configs` changed.
pub const PREVIEW: i8 = 1;
/// On any broker: returns the state, if the share partition is a queue.
pub const EXPORT: i8 = 2;
/// On the leader: replaces the state in a topic that is being restored.
pub const IMPORT: i8 = 3;

/// Which records a queue has finished, in a form that another cluster can take over. It has no locks.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct QueueSnapshot {
    /// All records from this offset on are unfinished.
    pub end_offset: i64,
    pub dead_lettered: i64,
    pub pages: Vec<QueuePage>,
}

impl QueueSnapshot {
    /// Offsets per page. A page begins with a bitmap of its unfinished offsets, in big-endian words of 64 bits.
    pub const PAGE_OFFSETS: i64 = 1024;

    pub fn is_unfinished(&self, offset: i64) -> bool {
        let page = self.pages.binary_search_by_key(&(offset / Self::PAGE_OFFSETS), |page| page.number);
        let index = offset.rem_euclid(Self::PAGE_OFFSETS) as usize;
        let word = page.ok().and_then(|at| self.pages[at].data.as_chunks().0.get(index / 64));
        offset >= self.end_offset || word.is_some_and(|word| u64::from_be_bytes(*word) & (1 << (index % 64)) != 0)
    }
}

/// A new value for a config of the group, or of the topic. `None` is its default.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ProposedConfig {
    pub name: ByteString,
    pub value: Option<ByteString>,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10022", flexible = "10022+")]
pub struct QueueBacklogRequest {
    pub operation: i8,
    pub group: ByteString,
    pub topic: ByteString,
    pub partition: i32,
    pub configs: Vec<ProposedConfig>,
    pub snapshot: Option<QueueSnapshot>,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10022", flexible = "10022+")]
pub struct QueueBacklogResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The records that were purged, or that the change would remove.
    pub records: i64,
    /// The unfinished records that a preview had no time to examine.
    pub unexamined: i64,
    pub snapshot: Option<QueueSnapshot>,
}
