//! Purges a queue, previews a change of its settings, and applies its size limit.

use std::sync::Arc;
use std::time::Duration;

use goatq_coordinator::share::error::ShareStateError;
use goatq_partition::PartitionReadError;

use super::Queue;
use super::records::ScanLimits;
use crate::scheduler::{QueueRules, Scheduler};

/// How long a preview reads the backlog.
const PREVIEW_TIME: Duration = Duration::from_secs(3);
/// No worker waits for a preview, so it waits for the object store until that fails.
const PREVIEW_SCAN: ScanLimits = ScanLimits { store_wait: Duration::MAX, ..ScanLimits::FULL };

/// What a change of settings would do to a backlog.
#[derive(Debug, Default)]
pub struct Preview {
    /// The records that would be filtered, expire at once, or exceed the size limit.
    pub removed: i64,
    pub unexamined: i64,
}

impl Queue {
    /// Finishes all records that no worker holds, durably. Returns their number.
    pub async fn purge(&self) -> Result<i64, ShareStateError> {
        self.purge_with(Scheduler::purge).await
    }

    pub(super) async fn purge_with(&self, purge: fn(&mut Scheduler, i64) -> i64) -> Result<i64, ShareStateError> {
        let purged = self.call(|scheduler, _| purge(scheduler, self.partition.high_watermark()));
        if purged > 0 {
            tracing::warn!(group = ?self.key.group, partition = ?self.partition, records = purged, "purged a queue");
        }
        self.flush().await.map(|()| purged)
    }

    /// Reads the backlog under other rules.
    pub(crate) async fn preview(&self, rules: QueueRules) -> Result<Preview, PartitionReadError> {
        let rules = Arc::new(rules);
        let deadline = self.shares.clock.monotonic() + PREVIEW_TIME;
        let end = self.partition.end_for(rules.isolation());
        let mut from = 0;
        let mut removed = 0;
        let mut kept = 0;
        loop {
            from = self.scheduler.lock().ledger.next_needed(from.max(self.partition.log_start_offset()));
            if from >= end || self.shares.clock.monotonic() >= deadline {
                break;
            }
            let (to, entries) = self.scan(from, PREVIEW_SCAN, rules.clone()).await?;
            let (scheduler, now_ms) = (self.scheduler.lock(), self.shares.clock.wall_ms());
            for entry in entries.iter().filter(|entry| scheduler.ledger.is_needed(entry.offset)) {
                *(if entry.is_unwanted(now_ms) { &mut removed } else { &mut kept }) += 1;
            }
            from = to;
        }
        let unexamined = self.scheduler.lock().ledger.count_needed(&(from..end));
        let limit = self.depth_limit(&rules).filter(|_| rules.group.sheds_oldest).unwrap_or(i64::MAX);
        Ok(Preview { removed: removed + (kept - limit).max(0), unexamined })
    }

    /// Returns the most unfinished records that the partition may have now.
    pub(super) fn depth_limit(&self, rules: &QueueRules) -> Option<i64> {
        let by_size = rules.keeps_jobs().then(|| self.partition.records_within_retention()).flatten();
        rules.group.max_depth.into_iter().chain(by_size).min()
    }

    pub(super) fn limit_depth(&self, rules: &QueueRules) {
        let limit = self.depth_limit(rules);
        let end = self.partition.end_for(rules.isolation());
        let (full_at, has_shed) = self.update(|scheduler, now| {
            let before = scheduler.next_scan();
            (scheduler.limit_depth(limit, end, now), scheduler.next_scan() != before)
        });
        if has_shed {
            self.wake_intake.notify_one();
        }
        self.partition.set_queue_limit(&self.key.group, full_at);
    }
}
