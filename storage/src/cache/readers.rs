//! Estimates how many readers a log has, from how often its cached batches were read. Does no I/O.
//!
//! A batch with fewer reads than its predecessors still has a reader to come, such as a consumer in a rebalance. A
//! wrong estimate only keeps a batch until it expires, or sends a reader to the disk.

#[derive(Debug, Default)]
pub(super) struct Readers {
    count: u16,
    /// The reads of the batch that was evicted last.
    last_reads: u16,
    /// The stamp since which every evicted batch had other than `count` reads.
    differs_since: Option<u64>,
}

impl Readers {
    pub(super) fn have_all_read(&self, reads: u16) -> bool {
        reads >= self.count.max(1)
    }

    /// Records a read below the cached batches, by a reader for which the cache did not wait.
    pub(super) fn on_miss(&mut self) {
        self.count = self.last_reads.saturating_add(1);
        self.differs_since = None;
    }

    /// Records an eviction. The count changes only after batches whose stamps are `min_span` apart, because a client may
    /// repeat a fetch, and a single batch may go early.
    pub(super) fn on_eviction(&mut self, reads: u16, stamp: u64, min_span: u64) {
        self.last_reads = reads;
        if reads == self.count || stamp - *self.differs_since.get_or_insert(stamp) > min_span {
            self.count = reads.min(self.count.saturating_add(1));
            self.differs_since = None;
        }
    }
}
