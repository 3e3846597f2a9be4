//! Chooses the kind of a fetcher's next request from its recent responses, so that neither slow syncs nor prompt high
//! watermarks add round trips under load. Does no I/O.

use std::time::Duration;

/// A leader that sends records at least this often is busy: its next response will carry the high watermarks anyway.
pub(super) const BUSY_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(super) struct Flow {
    last_records: Option<Duration>,
    is_busy: bool,
    has_backlog: bool,
    was_abandoned: bool,
}

impl Flow {
    /// Records a response with `bytes` of records. `partition_limit` is `replica.fetch.max.bytes`.
    pub(super) fn on_response(&mut self, bytes: usize, partition_limit: usize, now: Duration) {
        self.was_abandoned = false;
        if bytes == 0 {
            (self.is_busy, self.has_backlog) = (false, false);
            return;
        }
        self.is_busy = self.last_records.replace(now).is_some_and(|last| now.saturating_sub(last) < BUSY_INTERVAL);
        // With batches of one size, a response that the limit has cut short fills more than half of it.
        self.has_backlog |= bytes > partition_limit / 2;
    }

    pub(super) fn on_abandoned(&mut self) {
        self.was_abandoned = true;
    }

    /// Returns whether the next request must not be abandoned for new partitions. The leader may be reading its
    /// response, and a stream of new partitions must not keep every response from arriving.
    pub(super) fn expects_response(&self) -> bool {
        self.has_backlog || self.was_abandoned
    }

    /// Returns how long the next request may wait at the leader, so that new partitions soon get their turn.
    pub(super) fn wait_limit(&self) -> Duration {
        if self.expects_response() { BUSY_INTERVAL } else { Duration::MAX }
    }

    /// Returns the time since the last response with records, if there was one.
    pub(super) fn idle_time(&self, now: Duration) -> Option<Duration> {
        self.last_records.map(|last| now.saturating_sub(last))
    }

    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Returns whether the leader probably has more records now: from a large response until an empty one.
    pub(super) fn has_backlog(&self) -> bool {
        self.has_backlog
    }
}

/// Returns the bytes per partition that fill a response, as far as `spare_bytes` allow that for all leaders.
pub(super) fn partition_share(response_bytes: i32, spare_bytes: u64, leaders: usize, partitions: usize) -> i32 {
    let affordable = i32::try_from(spare_bytes / leaders.max(1) as u64).unwrap_or(i32::MAX);
    response_bytes.min(affordable) / i32::try_from(partitions.max(1)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_partitions_fill_a_response_if_the_memory_allows() {
        assert_eq!([0, 1, 4].map(|partitions| partition_share(100, 1000, 2, partitions)), [100, 100, 25]);
        assert_eq!([1000, 0].map(|spare| partition_share(100, spare, 50, 1)), [20, 0]);
    }

    #[test]
    fn a_request_is_abandoned_neither_twice_in_a_row_nor_during_a_backlog() {
        let mut flow = Flow::default();
        flow.on_abandoned();
        assert!(flow.expects_response());
        for (bytes, expected) in [(10, false), (600, true), (0, false)] {
            flow.on_response(bytes, 1000, Duration::ZERO);
            assert_eq!(flow.expects_response(), expected);
        }
    }

    #[test]
    fn frequent_records_are_busy_and_a_large_response_starts_a_backlog() {
        let mut flow = Flow::default();
        for (ms, bytes, expected) in [
            (0, 10, (false, false)),
            (1000, 10, (false, false)),
            (1001, 0, (false, false)),
            (1010, 10, (true, false)),
            (1020, 600, (true, true)),
            (1030, 10, (true, true)),
            (1040, 0, (false, false)),
        ] {
            flow.on_response(bytes, 1000, Duration::from_millis(ms));
            assert_eq!((flow.is_busy(), flow.has_backlog()), expected, "at {ms} ms");
        }
    }
}
