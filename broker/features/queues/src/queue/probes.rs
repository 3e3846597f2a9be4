//! Finds out when a queue's [unreadable](crate::scheduler::unreadable) records can be read again.

use std::ops::Range;
use std::time::Duration;

use goatq_partition::PartitionReadError;
use goatq_partition::fetch::planner::Isolation;
use goatq_runtime::telemetry::log_limiter::log_limited;
use tokio::time::{sleep, timeout};

use super::Queue;
use super::records::ScanLimits;
use crate::read::{STORE_WAIT, is_unreadable};
use crate::scheduler::unreadable::PROBE_BACKOFF;

/// No worker waits for a probe, so it gives a slow store more time. It reads one batch.
const PROBE: ScanLimits = ScanLimits { records: usize::MAX, bytes: 1, store_wait: Duration::from_secs(5) };

impl Queue {
    /// Marks the records that a failed read at `offset` may affect.
    pub(super) async fn on_read_failed(&self, offset: i64, error: &PartitionReadError) {
        tracing::debug!(group = ?self.key.group, partition = ?self.partition, offset, %error, "a queue failed to read");
        if let PartitionReadError::Corrupt { segment, .. } = error {
            self.partition.report_corruption(*segment);
        }
        let end = Box::pin(self.reader(Isolation::HighWatermark, STORE_WAIT).end_of_failure(offset)).await;
        self.call(|scheduler, now| scheduler.on_read_failed(offset..end.max(offset + 1), now));
        self.wake_probes.notify_one();
    }

    /// Probes one range at a time, without end.
    pub(super) async fn probe_unreadable(&self) {
        loop {
            match self.update(|scheduler, now| scheduler.next_probe(now)) {
                None => self.wake_probes.notified().await,
                Some((start, Duration::ZERO)) => Box::pin(self.probe(start)).await,
                Some((_, delay)) => _ = timeout(delay, self.wake_probes.notified()).await,
            }
        }
    }

    async fn probe(&self, start: i64) {
        let (needed, rules) = self.update(|scheduler, _| (scheduler.needed_in_range(start), scheduler.rules().clone()));
        if let Some(offset) = needed
            && let Err(error) = self.scan(offset, PROBE, rules).await
            && is_unreadable(&error)
        {
            log_limited!(self.partition.log_limiter, warn, group = ?self.key.group, partition = ?self.partition, offset, %error,
                "a queue cannot read some of its jobs; they stay in the queue and the broker retries");
            let affected = self.affected_by(offset);
            self.call(|scheduler, now| scheduler.on_probe_failed(affected, now));
            // An outage fails the probes of many ranges.
            sleep(PROBE_BACKOFF.initial).await;
        } else {
            self.call(|scheduler, now| scheduler.on_readable(start, now));
        }
    }

    /// A probe of the store says nothing about its other objects. The end of local damage is known already.
    fn affected_by(&self, offset: i64) -> Range<i64> {
        if offset >= self.partition.local_start_offset() {
            return offset..i64::MAX;
        }
        offset..self.partition.remote().and_then(|remote| remote.object_end(offset)).unwrap_or(i64::MAX)
    }
}
