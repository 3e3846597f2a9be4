//! A producer's last batches, stored inline.

use std::ops::Deref;

use super::{BatchMetadata, RETAINED_BATCHES};

const UNUSED: BatchMetadata = BatchMetadata { last_sequence: -1, last_offset: -1, offset_delta: 0, timestamp: -1 };

/// Up to [`RETAINED_BATCHES`], oldest first. Unused slots come before them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecentBatches([BatchMetadata; RETAINED_BATCHES]);

impl RecentBatches {
    pub(crate) const EMPTY: Self = Self([UNUSED; RETAINED_BATCHES]);

    /// Adds the newest batch, and drops the oldest if all slots are used.
    pub(crate) fn push(&mut self, batch: BatchMetadata) {
        self.0.copy_within(1.., 0);
        self.0[RETAINED_BATCHES - 1] = batch;
    }
}

impl Deref for RecentBatches {
    type Target = [BatchMetadata];

    fn deref(&self) -> &[BatchMetadata] {
        &self.0[self.0.partition_point(|batch| batch.last_offset < 0)..]
    }
}

impl FromIterator<BatchMetadata> for RecentBatches {
    fn from_iter<I: IntoIterator<Item = BatchMetadata>>(batches: I) -> Self {
        let mut recent = Self::EMPTY;
        batches.into_iter().for_each(|batch| recent.push(batch));
        recent
    }
}
