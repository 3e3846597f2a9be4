//! Assigns followed partitions to fetchers, and fetchers to threads.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::session::PartitionId;
use super::{FetcherParts, Followed, LeaderFetcher};

/// A leader, and a number below `num.replica.fetchers`.
type FetcherId = (i32, u32);

/// A running fetcher, which stops when this is dropped.
struct Running {
    partitions: watch::Sender<Arc<Followed>>,
    worker: usize,
    _stop: DropGuard,
}

/// All replica fetchers of a node.
pub struct ReplicaFetchers {
    parts: FetcherParts,
    tasks: TaskTracker,
    running: BTreeMap<FetcherId, Running>,
}

impl ReplicaFetchers {
    pub fn new(parts: FetcherParts) -> Self {
        Self { parts, tasks: TaskTracker::new(), running: BTreeMap::new() }
    }

    /// Tracks the applied metadata, which includes dynamic configs, until cancelled. Returns once all fetchers have
    /// stopped.
    pub async fn run(mut self, cancel: CancellationToken) {
        let mut images = self.parts.applied.watch();
        loop {
            images.borrow_and_update();
            self.reconcile(&cancel);
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = images.changed() => if changed.is_err() { break },
            }
        }
        self.running.clear();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Starts and stops fetchers so that exactly those with partitions run.
    fn reconcile(&mut self, cancel: &CancellationToken) {
        let fetchers = self.parts.live_config.replica_fetchers();
        let mut assignments: BTreeMap<FetcherId, Followed> = BTreeMap::new();
        for partition in self.parts.partitions.all() {
            let (leader, _) = partition.leader();
            if leader >= 0 && leader != self.parts.config.node_id {
                let key = (partition.topic_id(), partition.index());
                assignments.entry((leader, fetcher_of(key, fetchers))).or_default().insert(key, partition);
            }
        }
        self.running.retain(|id, _| assignments.contains_key(id));
        for (id, followed) in assignments {
            match self.running.get(&id) {
                Some(running) => drop(running.partitions.send_replace(Arc::new(followed))),
                None => self.start(id, followed, cancel.child_token()),
            }
        }
    }

    /// Starts a fetcher on the thread that has the fewest.
    fn start(&mut self, id: FetcherId, followed: Followed, stop: CancellationToken) {
        let load = |worker: &usize| self.running.values().filter(|running| running.worker == *worker).count();
        let worker = (0..self.parts.workers.count()).min_by_key(load).unwrap_or(0);
        let (partitions, assigned) = watch::channel(Arc::new(followed));
        let fetcher = LeaderFetcher::new(self.parts.clone(), id.0, assigned);
        self.running.insert(id, Running { partitions, worker, _stop: stop.clone().drop_guard() });
        let task = async move {
            stop.run_until_cancelled(fetcher.run()).await;
        };
        self.parts.workers.spawn_on(worker, self.tasks.track_future(task));
    }
}

/// Picks a partition's fetcher by Fibonacci hashing. A remainder would not do: the partitions of one leader often lie a
/// fixed distance apart.
fn fetcher_of((topic_id, index): PartitionId, fetchers: u32) -> u32 {
    let seed = u32::try_from(topic_id.to_u128() >> 96).unwrap_or(0);
    let hash = seed.wrapping_add(index.unsigned_abs().wrapping_mul(0x9E37_79B9));
    u32::try_from((u64::from(hash) * u64::from(fetchers)) >> 32).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use goatq_protocol::Uuid;

    use super::*;

    #[test]
    fn every_third_partition_is_spread_over_three_fetchers() {
        let mut counts = [0; 3];
        (0..90).step_by(3).for_each(|index| counts[fetcher_of((Uuid::from_u128(7), index), 3) as usize] += 1);
        assert!(counts.iter().all(|count| (8..=12).contains(count)), "{counts:?}");
    }
}
