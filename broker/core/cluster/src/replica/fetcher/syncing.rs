//! Fetching while the disk syncs.
//!
//! Every request tells the leader which records this node has, and [which it has synced](goatq_rpc::fetch_ahead). A
//! request first *lingers* for a moment. On a sound disk it then reports both at once, so a commit takes one request.
//! A slower disk goes on receiving records, and later requests report its syncs.
//!
//! Unsynced records take staging memory. Beyond that, a fetcher holds two responses, each of
//! `replica.fetch.response.max.bytes` plus one batch.

use std::time::Duration;

use goatq_partition::Partition;
use goatq_protocol::PartitionId;
use tokio::time::Instant;

use super::{Followed, LeaderFetcher};

/// Longer than most syncs of a sound SSD or cloud volume.
const LINGER: Duration = Duration::from_millis(5);
/// Without new records, requests back off. They report a long sync late by at most its time divided by this.
const REPORT_DIVISOR: u32 = 32;

impl LeaderFetcher {
    /// Lingers, and then waits for as long as the unsynced records must not grow.
    pub(super) async fn wait_for_syncs(&self, visited: &Followed) {
        let now = || self.parts.clock.monotonic();
        let synced = async {
            for (key, partition) in visited.iter().filter(|(_, partition)| is_awaited(partition, now())) {
                // With a backlog, the next response should arrive while the disk writes the last.
                let end = if self.flow.has_backlog() { self.requested_offset(key) } else { i64::MAX };
                partition.wait_durable_below(end).await;
            }
        };
        self.sync_timer.limit(Instant::now() + LINGER, synced).await;
        for (key, partition) in visited {
            while let Some(end) = self.required_sync(key, partition) {
                if self.sync_timer.limit(Instant::now() + LINGER, partition.wait_durable_below(end)).await.is_some() {
                    break;
                }
            }
        }
    }

    /// Returns the offset up to which a partition has yet to sync before the next request.
    fn required_sync(&self, key: &PartitionId, partition: &Partition) -> Option<i64> {
        if !partition.has_undurable() || !partition.can_sync(self.parts.clock.monotonic()) {
            return None;
        }
        let end = self.requested_offset(key);
        // The backlog of a replica outside the ISR would take all the memory from those for which producers wait.
        let lacks_room = || !partition.is_in_isr() || partition.lacks_room(0);
        (partition.log().durable_end() < end && lacks_room()).then_some(end)
    }

    /// Returns where a partition's log ended before the last response.
    fn requested_offset(&self, key: &PartitionId) -> i64 {
        self.session.requested(*key).map_or(0, |position| position.offset)
    }

    /// Returns when the leader must respond, so that another request can report a partition's sync.
    pub(super) fn next_report(&self, partition: &Partition, now: Duration) -> Duration {
        let idle_time = self.flow.idle_time(now).unwrap_or(now.saturating_sub(self.started));
        let interval = (idle_time / REPORT_DIVISOR).min(self.parts.config.max_wait).max(LINGER);
        // The next request lingers for the rest of the interval, and leaves as soon as the sync ends.
        now + if is_awaited(partition, now) { interval - LINGER } else { interval }
    }
}

/// Returns whether the leader may be waiting for a sync. It is not if it has committed records without one.
fn is_awaited(partition: &Partition, now: Duration) -> bool {
    partition.has_undurable() && partition.high_watermark() <= partition.log().durable_end() && partition.can_sync(now)
}
