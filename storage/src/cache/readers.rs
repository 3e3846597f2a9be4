//! Estimates how many readers a log has, from how often its cached batches were read. Does no I/O.
//!
//! A batch with fewer reads than its predecessors still has a reader to come, such as a consumer in a rebalance. A
//! wrong estimate only keeps a batch until it expires, or sends a reader to the disk.

#[derive(Debug, Default)]
pub(super) struct Readers {
    count: u16,
    /// The reads of the batch that was evicted last.
    last_reads: u16,
    deviation: Option<Deviation>,
}

/// Consecutive evicted batches whose reads differed from the count.
#[derive(Debug)]
struct Deviation {
    first_stamp: u64,
    fewest_reads: u16,
}

impl Readers {
    pub(super) fn have_all_read(&self, reads: u16) -> bool {
        reads >= self.count.max(1)
    }

    /// Records a read below the cached batches, by a reader for which the cache did not wait.
    pub(super) fn on_miss(&mut self) {
        self.count = self.count.max(self.last_reads.saturating_add(1));
        self.deviation = None;
    }

    /// Records an eviction. A known count changes only after batches whose stamps are `min_span` apart, because a
    /// client may repeat a fetch, and a single batch may go early.
    pub(super) fn on_eviction(&mut self, reads: u16, stamp: u64, min_span: u64) {
        self.last_reads = reads;
        if reads == self.count || self.count == 0 {
            self.count = reads;
            self.deviation = None;
            return;
        }
        let deviation = self.deviation.get_or_insert(Deviation { first_stamp: stamp, fewest_reads: reads });
        deviation.fewest_reads = deviation.fewest_reads.min(reads);
        if stamp - deviation.first_stamp > min_span {
            self.count = deviation.fewest_reads;
            self.deviation = None;
        }
    }
}
