//! Finds the disks that have yet to sync what `fsync-majority` has committed without them.
//!
//! Under load, even a healthy disk is always a few records behind. A disk therefore keeps up if it has synced what was
//! committed a moment ago.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use goatq_protocol::message::DescribeLogDirsRequest;
use goatq_protocol::message::describe_log_dirs::DescribableLogDirTopic;
use goatq_protocol::message::list_offsets::LATEST_TIMESTAMP;

use super::client::PROBE_TIMEOUT;
use super::topics::Topic;
use super::{Admin, Result, check};

/// How long a disk has to reach a target. Writes that come to need the disk wait for the rest of its backlog.
pub const TARGET_LIFETIME: Duration = Duration::from_secs(2);

/// A topic's name and a partition's index.
type PartitionKey = (String, i32);

/// A partition that needs the disks of `needed` of these brokers.
#[derive(Debug)]
pub struct NeededDisks {
    pub partition: PartitionKey,
    pub brokers: Vec<i32>,
    pub needed: usize,
}

/// How far the partitions and their disks have come.
#[derive(Debug, Default)]
pub struct SyncProgress {
    /// The high watermarks. They are read after the lags, so that they include every record that a lag counts.
    committed: BTreeMap<PartitionKey, i64>,
    /// The committed records that each broker has not synced.
    lags: BTreeMap<i32, BTreeMap<PartitionKey, i64>>,
}

/// The high watermarks of a recent moment, which the disks must reach.
#[derive(Debug, Default)]
pub struct SyncTargets {
    offsets: BTreeMap<PartitionKey, i64>,
    set_at: Duration,
}

impl SyncTargets {
    /// Returns the needed brokers that are behind, or have not said how far they are.
    pub fn behind(&mut self, needs: &[NeededDisks], progress: SyncProgress, now: Duration) -> BTreeSet<i32> {
        let mut behind = BTreeSet::new();
        for NeededDisks { partition, brokers, needed } in needs {
            let ends = progress.committed.get(partition).zip(self.offsets.get(partition));
            let committed_since = ends.map_or(0, |(end, target)| end.saturating_sub(*target).max(0));
            let is_slow = |broker: &i32| {
                let lag = progress.lags.get(broker).and_then(|lags| lags.get(partition));
                lag.is_none_or(|lag| *lag > committed_since)
            };
            let slow: Vec<_> = brokers.iter().copied().filter(is_slow).collect();
            if brokers.len() - slow.len() < *needed {
                behind.extend(slow);
            }
        }
        // A disk that stays far behind would reach a fixed target in the end.
        if self.offsets.is_empty() || now.saturating_sub(self.set_at) >= TARGET_LIFETIME {
            *self = Self { offsets: progress.committed, set_at: now };
        }
        behind
    }
}

impl Admin {
    /// Asks the leaders and the needed brokers about these partitions of `topics`, and about no others.
    pub async fn sync_progress(&self, mut topics: Vec<Topic>, needs: &[NeededDisks]) -> Result<SyncProgress> {
        let mut wanted = BTreeSet::new();
        let mut by_broker: BTreeMap<i32, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for NeededDisks { partition: (topic, index), brokers, .. } in needs {
            wanted.insert((topic.as_str(), *index));
            for broker in brokers {
                by_broker.entry(*broker).or_default().entry(topic.as_str()).or_default().push(*index);
            }
        }
        let mut requests = Vec::new();
        for (broker, logs) in by_broker {
            let logs =
                logs.into_iter().map(|(topic, partitions)| DescribableLogDirTopic { topic: topic.into(), partitions });
            requests.push((broker, DescribeLogDirsRequest { topics: Some(logs.collect()) }));
        }
        let mut progress = SyncProgress::default();
        for (broker, response) in self.query_each_within(requests, 5, PROBE_TIMEOUT).await {
            let Ok(response) = response else { continue };
            check(response.error_code, None).map_err(|error| error.needing("Describe"))?;
            let lags = progress.lags.entry(broker).or_default();
            for topic in response.results.iter().flat_map(|dir| &dir.topics) {
                for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
                    lags.insert((topic.name.to_string(), log.partition_index), log.offset_lag);
                }
            }
        }
        let has_responded = |leader: i32| progress.lags.contains_key(&leader);
        for Topic { name, partitions, .. } in &mut topics {
            partitions
                .retain(|it| wanted.contains(&(name.as_str(), it.partition)) && it.leader.is_some_and(has_responded));
        }
        let ends = self.list_offsets(&topics, LATEST_TIMESTAMP, false).await;
        for NeededDisks { partition, .. } in needs {
            progress.committed.extend(ends.get(&partition.0, partition.1).map(|end| (partition.clone(), end)));
        }
        Ok(progress)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio::time::Instant;

    use super::*;
    use crate::client::tests::Silent;
    use crate::cluster::Broker;
    use crate::topics::Partition;

    /// Polls a partition that needs two disks of brokers 1 and up. `None` stands for no response.
    fn behind(targets: &mut SyncTargets, now_ms: u64, committed: i64, lags: &[Option<i64>]) -> Vec<i32> {
        let partition = ("t".to_owned(), 0);
        let mut progress = SyncProgress::default();
        progress.committed.insert(partition.clone(), committed);
        for (broker, lag) in (1..).zip(lags) {
            progress.lags.extend(lag.map(|lag| (broker, BTreeMap::from([(partition.clone(), lag)]))));
        }
        let needs = [NeededDisks { partition, brokers: (1..).take(lags.len()).collect(), needed: 2 }];
        targets.behind(&needs, progress, Duration::from_millis(now_ms)).into_iter().collect()
    }

    #[test]
    fn a_healthy_disk_passes_without_a_lag_of_zero() {
        let mut targets = SyncTargets::default();
        assert_eq!(behind(&mut targets, 0, 1_000, &[Some(0), Some(5)]), [2]);
        assert!(behind(&mut targets, 250, 1_250, &[Some(3), Some(5)]).is_empty());
    }

    #[test]
    fn a_steady_backlog_passes_only_once_it_drains() {
        let mut targets = SyncTargets::default();
        for second in 0..60_u16 {
            let committed = 10_000 + i64::from(second) * 1_000;
            assert_eq!(behind(&mut targets, u64::from(second) * 1_000, committed, &[Some(0), Some(9_000)]), [2]);
        }
        assert!(behind(&mut targets, 70_000, 69_000, &[Some(0), Some(0)]).is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_leader_delays_a_poll_by_one_probe() {
        let admin = Admin::new(Arc::new(Silent), "test", Duration::ZERO);
        admin.remember_brokers(std::iter::once(Broker { id: 1, ..Default::default() }));
        let partitions = vec![Partition { partition: 0, leader: Some(1), replicas: vec![1], isr: vec![1] }];
        let topics = vec![Topic { name: "t".to_owned(), partitions, ..Default::default() }];
        let needs = [NeededDisks { partition: ("t".to_owned(), 0), brokers: vec![1], needed: 1 }];
        let started = Instant::now();
        let progress = admin.sync_progress(topics, &needs).await.unwrap();
        assert_eq!(started.elapsed(), PROBE_TIMEOUT);
        assert_eq!(SyncTargets::default().behind(&needs, progress, Duration::ZERO), BTreeSet::from([1]));
    }

    #[test]
    fn a_silent_broker_is_behind_only_if_the_majority_needs_it() {
        assert_eq!(behind(&mut SyncTargets::default(), 0, 10, &[Some(0), None]), [2]);
        assert!(behind(&mut SyncTargets::default(), 0, 10, &[Some(0), None, Some(0)]).is_empty());
    }
}
