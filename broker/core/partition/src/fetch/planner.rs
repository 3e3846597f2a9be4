//! Decides how many bytes a fetch may read from each partition.
//!
//! Partitions are read in order. Each is limited by its own maximum in the request and by the space left in the
//! response. The first batch of the response is always returned whole, however large (KIP-74), so that a consumer with
//! a small limit makes progress; later reads respect the limits. A response therefore never exceeds the smaller of the
//! client's and the broker's limit plus one batch, regardless of the partition count.

/// How far into a partition a fetch may read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// The whole log, for followers.
    LogEnd,
    /// Up to the high watermark, for `read_uncommitted` consumers.
    HighWatermark,
    /// Up to the last stable offset, for `read_committed` consumers.
    LastStableOffset,
}

/// Bounds of one read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadBounds {
    /// Maximum bytes to return.
    pub max_bytes: usize,
    /// Return the first batch even if it alone is larger.
    pub min_one_batch: bool,
}

/// Selects whole batches that end at or below `upper_bound`, starting with the one that contains `offset`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRange {
    pub(crate) offset: i64,
    pub(crate) upper_bound: i64,
    pub(crate) bounds: ReadBounds,
    pub(crate) wants_aborted: bool,
}

impl ReadRange {
    pub(crate) fn new(offset: i64, upper_bound: i64, bounds: ReadBounds, isolation: Isolation) -> Self {
        Self { offset, upper_bound, bounds, wants_aborted: isolation == Isolation::LastStableOffset }
    }
}

/// Divides the bytes of one response among its partitions.
#[derive(Debug, Clone)]
pub struct Planner {
    remaining: usize,
    first: bool,
}

impl Planner {
    /// Plans a response limited by the client's `request_max` and by `broker_max` (`fetch.max.bytes`). A zero or
    /// negative `request_max` means as little as possible.
    pub fn new(request_max: i32, broker_max: usize) -> Self {
        Self { remaining: usize::try_from(request_max).unwrap_or(0).min(broker_max), first: true }
    }

    /// Returns the bounds for the next partition, given the client's `partition_max`. Returns `None` if the response is
    /// full, in which case the partition is returned without records.
    pub fn next_read(&self, partition_max: i32) -> Option<ReadBounds> {
        let max_bytes = usize::try_from(partition_max).unwrap_or(0).min(self.remaining);
        (max_bytes > 0 || self.first).then_some(ReadBounds { max_bytes, min_one_batch: self.first })
    }

    /// Records that `bytes` were read from the partition.
    pub fn on_read(&mut self, bytes: usize) {
        if bytes > 0 {
            self.first = false;
        }
        self.remaining = self.remaining.saturating_sub(bytes);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_first_batch_above_every_limit_is_returned() {
        let mut planner = Planner::new(10, 1000);
        assert_eq!(planner.next_read(5), Some(ReadBounds { max_bytes: 5, min_one_batch: true }));
        planner.on_read(0);
        assert_eq!(planner.next_read(50), Some(ReadBounds { max_bytes: 10, min_one_batch: true }));
        planner.on_read(700);
        assert_eq!(planner.next_read(50), None);
    }

    #[test]
    fn negative_limits_still_return_one_batch() {
        let planner = Planner::new(-1, 1000);
        assert_eq!(planner.next_read(i32::MIN), Some(ReadBounds { max_bytes: 0, min_one_batch: true }));
    }

    proptest! {
        /// For any number and size of partitions, the response never exceeds its limit by more than the first batch.
        #[test]
        fn the_reply_is_bounded(
            request_max in any::<i32>(),
            broker_max in 0_usize..100_000,
            partitions in prop::collection::vec((any::<i32>(), 0_usize..5_000), 0..200),
        ) {
            let mut planner = Planner::new(request_max, broker_max);
            let limit = usize::try_from(request_max).unwrap_or(0).min(broker_max);
            let (mut total, mut first) = (0, 0);
            for (partition_max, batch) in partitions {
                let Some(bounds) = planner.next_read(partition_max) else { continue };
                // A log of equally sized batches.
                let whole = bounds.max_bytes.checked_div(batch).unwrap_or(0) * batch;
                let got = if whole == 0 && bounds.min_one_batch { batch } else { whole };
                if total == 0 {
                    first = got;
                }
                total += got;
                planner.on_read(got);
            }
            prop_assert!(total <= limit.max(first), "{total} > {limit} + {first}");
        }
    }
}
