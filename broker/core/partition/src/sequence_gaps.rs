//! Gives an idempotent producer one chance to close a sequence gap after a leader change.
//!
//! librdkafka can send its next batch to the new leader before it has queued the retry of one that the old leader
//! refused. The log would then respond `OUT_OF_ORDER_SEQUENCE_NUMBER`, or accept the batch if it does not know the
//! producer. The first makes librdkafka duplicate records in other partitions (librdkafka #4953), and the second makes
//! it report the missing batch as delivered. A retriable error makes it send both batches in order.

use std::collections::BTreeMap;

use goatq_protocol::record::{BatchHeader, NO_SEQUENCE, add_sequence};
use goatq_storage::producer_account::ProducerAccount;

use crate::producer_memory::{Note, ProducerMemory};
use crate::{AppendError, Partition};

/// The producers that have had their retriable error in this leader epoch, and when.
#[derive(Debug, Default)]
pub(crate) struct SequenceGaps(BTreeMap<i64, (u64, Note)>);

impl SequenceGaps {
    /// Records a gap and returns whether it is the producer's first. Without memory for that, the log alone checks.
    fn is_first(&mut self, producer_id: i64, memory: &ProducerMemory) -> bool {
        let is_first = !self.0.contains_key(&producer_id) && !memory.must_evict_note(self.0.len());
        if is_first {
            self.0.insert(producer_id, (memory.now_secs(), memory.note()));
        }
        is_first
    }

    pub(crate) fn expire(&mut self, memory: &ProducerMemory) {
        self.0.retain(|_, (secs, _)| !memory.is_past_retries(*secs));
    }
}

/// Returns whether batches are missing between `last_sequence` and `base_sequence`. Sequences wrap, so the half of them
/// that ends at `last_sequence` counts as retries.
fn skips(last_sequence: i32, base_sequence: i32) -> bool {
    match last_sequence {
        NO_SEQUENCE => base_sequence > 0,
        last => (2..=i32::MAX / 2).contains(&add_sequence(base_sequence, -last)),
    }
}

impl Partition {
    /// Refuses a client's batch if it is the first of its producer to skip a sequence in this leader epoch. In epoch 0
    /// there was no earlier leader.
    pub(crate) fn check_first_gap(&self, header: &BatchHeader, leader_epoch: i32) -> Result<(), AppendError> {
        if leader_epoch == 0 || !header.has_producer_id() || header.base_sequence < 0 {
            return Ok(());
        }
        let last_sequence = match self.log().producer(header.producer_id) {
            Some(known) if known.producer_epoch > header.producer_epoch => return Ok(()),
            Some(known) if known.producer_epoch == header.producer_epoch => known.last_sequence,
            _ => NO_SEQUENCE,
        };
        let BatchHeader { producer_id, base_sequence, .. } = *header;
        if skips(last_sequence, base_sequence) && self.sequence_gaps.lock().is_first(producer_id, &self.memory) {
            tracing::debug!(partition = ?self, producer_id, last_sequence, base_sequence, "producer skipped a sequence; asking it to retry");
            return Err(AppendError::NotLeader);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_sequence_than_the_next_skips() {
        for (last, base) in [(NO_SEQUENCE, 1), (NO_SEQUENCE, i32::MAX), (4, 6), (i32::MAX, 1), (i32::MAX - 1, 0)] {
            assert!(skips(last, base), "{last} {base}");
        }
        for (last, base) in [(NO_SEQUENCE, 0), (4, 5), (4, 4), (4, 0), (i32::MAX, 0), (1, i32::MAX)] {
            assert!(!skips(last, base), "{last} {base}");
        }
    }

    #[test]
    fn producers_are_bounded() {
        let memory = ProducerMemory::with_room_for_notes(500);
        let fill = |gaps: &mut SequenceGaps| (0..1000).filter(|id| gaps.is_first(*id, &memory)).count();
        let (mut gaps, mut other) = Default::default();
        assert_eq!((fill(&mut gaps), fill(&mut other)), (500, 16));
        memory.tick(301);
        gaps.expire(&memory);
        assert_eq!(fill(&mut other), 484);
    }
}
