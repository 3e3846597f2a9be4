//! Measures the followers that copy a backlog, and applies [`goatq_partition::replication::catch_up`] to producers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_partition::replication::catch_up::{CatchUp, Sample};
use goatq_partition::{Partition, ProduceLimit};
use goatq_protocol::PartitionId;
use parking_lot::Mutex;

/// One replica with a backlog.
struct Backlog {
    partition: Arc<Partition>,
    follower_end: i64,
    log_end: i64,
    /// The log's average, which makes partitions comparable.
    record_bytes: f64,
}

type Backlogs = BTreeMap<PartitionId, Backlog>;

#[derive(Default)]
struct LaggingBroker {
    backlogs: Backlogs,
    rule: CatchUp,
    free_at: Arc<Mutex<Duration>>,
}

#[derive(Default)]
pub(super) struct CatchUpWatch {
    brokers: BTreeMap<i32, LaggingBroker>,
    sampled_at: Duration,
}

impl CatchUpWatch {
    /// Samples the partitions that this node leads, and renews their limits. `may_join` selects the live followers.
    pub(super) fn on_tick(&mut self, led: &[&Arc<Partition>], may_join: impl Fn(i32) -> bool, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.sampled_at, now));
        let current = backlogs(led, may_join);
        let mut previous = std::mem::take(&mut self.brokers);
        for backlog in previous.values().flat_map(|broker| broker.backlogs.values()) {
            backlog.partition.set_produce_limit(None);
        }
        for (follower, backlogs) in current {
            let mut broker = previous.remove(&follower).unwrap_or_default();
            let was_limited = broker.rule.limit().is_some();
            broker.update(backlogs, elapsed);
            if !was_limited && broker.rule.limit().is_some() {
                let partitions = broker.backlogs.len();
                tracing::info!(
                    follower,
                    partitions,
                    "producers write as fast as a follower copies; slowing them down until it is in sync"
                );
            }
            self.brokers.insert(follower, broker);
        }
    }
}

impl LaggingBroker {
    fn update(&mut self, backlogs: Backlogs, elapsed: Duration) {
        let mut sample = Sample { elapsed, ..Sample::default() };
        for (key, after) in &backlogs {
            let Some(before) = self.backlogs.get(key) else { continue };
            sample.written_bytes += (after.log_end - before.log_end).max(0) as f64 * after.record_bytes;
            sample.copied_bytes += (after.follower_end - before.follower_end).max(0) as f64 * after.record_bytes;
        }
        if !std::mem::replace(&mut self.backlogs, backlogs).is_empty() {
            self.rule.on_sample(sample);
        }
        let Some(rate) = self.rule.limit() else { return };
        for backlog in self.backlogs.values() {
            let limit = ProduceLimit { seconds_per_record: backlog.record_bytes / rate, free_at: self.free_at.clone() };
            backlog.partition.set_produce_limit(Some(limit));
        }
    }
}

fn backlogs(led: &[&Arc<Partition>], may_join: impl Fn(i32) -> bool) -> BTreeMap<i32, Backlogs> {
    let mut found: BTreeMap<i32, Backlogs> = BTreeMap::new();
    for &partition in led {
        for follower in partition.followers_catching_up().into_iter().filter(|follower| may_join(follower.node)) {
            let log = partition.log();
            let log_end = log.log_end_offset();
            let record_bytes = log.size().max(1) as f64 / (log_end - log.log_start_offset()).max(1) as f64;
            let backlog = Backlog { partition: partition.clone(), follower_end: follower.end, log_end, record_bytes };
            found.entry(follower.node).or_default().insert((partition.topic_id(), partition.index()), backlog);
        }
    }
    found
}
