//! Lets a new leader recognize the retries of batches that the previous leader stored.
//!
//! The Java client sends new batches to a new leader while up to five are still in flight to the previous one. The log
//! retains only a producer's last five batches, so the new ones displace those whose retries are yet to come. Those
//! would get `OUT_OF_ORDER_SEQUENCE_NUMBER` until their delivery timeout, and the application would see stored records
//! fail. Kafka rarely gets there, because it appends only one request of a connection at a time.
//!
//! So before a producer's first append in a leader epoch, the leader copies the batches that the log retains for it.

use std::collections::BTreeMap;

use goatq_protocol::record::BatchHeader;
use goatq_storage::log::{Appended, Log};
use goatq_storage::producer_account::ProducerAccount;
use goatq_storage::retained_batches::RetainedBatches;

use crate::producer_memory::{Note, ProducerMemory};

/// The batches that each producer had stored last when this leader epoch began.
#[derive(Debug, Default)]
pub(crate) struct InheritedBatches {
    epoch_start_offset: i64,
    producers: BTreeMap<i64, Box<Entry>>,
}

#[derive(Debug)]
struct Entry {
    batches: RetainedBatches,
    saved_secs: u64,
    /// An entry has the size of two notes.
    _notes: [Note; 2],
}

impl InheritedBatches {
    pub(crate) fn new(epoch_start_offset: i64) -> Self {
        Self { epoch_start_offset, producers: BTreeMap::new() }
    }

    /// Call this before each append of a client. Without memory for a copy, the log alone recognizes retries.
    pub(crate) fn save(&mut self, producer_id: i64, log: &Log, memory: &ProducerMemory) {
        let is_first_append = log.last_batch_offset(producer_id).is_some_and(|last| last < self.epoch_start_offset);
        if is_first_append
            && memory.has_spare_notes()
            && let Some(batches) = log.retained_batches(producer_id)
        {
            let entry = Entry { batches, saved_secs: memory.now_secs(), _notes: [memory.note(), memory.note()] };
            self.producers.insert(producer_id, Box::new(entry));
        }
    }

    /// Returns the append of the inherited batch that has this one's sequence numbers.
    pub(crate) fn find(&self, header: &BatchHeader, log: &Log) -> Option<Appended> {
        self.producers.get(&header.producer_id)?.batches.find(header, log.log_start_offset())
    }

    pub(crate) fn expire(&mut self, memory: &ProducerMemory) {
        self.producers.retain(|_, entry| !memory.is_past_retries(entry.saved_secs));
    }
}
