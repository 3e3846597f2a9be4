//! The producer ids that a broker has reserved and not yet handed out.

use std::collections::VecDeque;
use std::ops::Range;

use goatq_metadata::decide::producer_ids::{PRODUCER_ID_BLOCK, ProducerIdBlock};

/// The rest of the current block, and at most one more. Ids below `lowest` do not count.
#[derive(Default)]
pub(super) struct Blocks(VecDeque<Range<i64>>);

impl Blocks {
    pub(super) fn take(&mut self, lowest: i64) -> Option<i64> {
        self.discard_unusable(lowest);
        self.0.front_mut()?.next()
    }

    /// Returns whether less than half a block is left.
    pub(super) fn is_low(&mut self, lowest: i64) -> bool {
        self.discard_unusable(lowest);
        self.0.iter().map(|ids| ids.end - ids.start).sum::<i64>() < i64::from(PRODUCER_ID_BLOCK / 2)
    }

    pub(super) fn add(&mut self, block: ProducerIdBlock) {
        self.0.push_back(block.first..block.first.saturating_add(block.count.into()));
    }

    fn discard_unusable(&mut self, lowest: i64) {
        self.0.retain(|ids| !ids.is_empty() && ids.start >= lowest);
    }
}
