//! Assigns followed partitions to fetchers, and fetchers to threads.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::sync::Arc;

use goatq_metadata::image::{MetadataDelta, MetadataImage};
use goatq_partition::{Partition, is_internal};
use goatq_protocol::PartitionId;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::{FetcherParts, Followed, LeaderFetcher};

/// What a fetcher copies. Each kind has its own connections, so that it waits behind no response of another. The
/// numbers are below `num.replica.fetchers`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    /// In-sync replicas of internal topics, for which groups and transactions wait.
    Coordinators,
    /// Other in-sync replicas, for which producers wait.
    InSync(u32),
    /// Replicas outside the ISR.
    CatchUp(u32),
}

/// A leader, and what is copied from it.
type FetcherId = (i32, Traffic);

/// A running fetcher, which stops when this is dropped.
struct Running {
    partitions: watch::Sender<Arc<Followed>>,
    worker: usize,
    _stop: DropGuard,
}

/// A followed partition, as its fetcher last heard of it.
struct Placement {
    fetcher: FetcherId,
    leader_epoch: i32,
    partition: Arc<Partition>,
}

impl PartialEq for Placement {
    fn eq(&self, other: &Self) -> bool {
        self.fetcher == other.fetcher
            && self.leader_epoch == other.leader_epoch
            && Arc::ptr_eq(&self.partition, &other.partition)
    }
}

/// All replica fetchers of a node.
pub struct ReplicaFetchers {
    parts: FetcherParts,
    tasks: TaskTracker,
    running: BTreeMap<FetcherId, Running>,
    placed: BTreeMap<PartitionId, Placement>,
    /// The metadata that `placed` reflects.
    image: Arc<MetadataImage>,
    /// The value of `num.replica.fetchers` that `placed` reflects; 0 at first.
    fetchers: u32,
    /// Partitions that differed from the metadata, for example because their log was not open yet.
    unsettled: BTreeSet<PartitionId>,
}

impl ReplicaFetchers {
    pub fn new(parts: FetcherParts) -> Self {
        Self {
            parts,
            tasks: TaskTracker::new(),
            running: BTreeMap::new(),
            placed: BTreeMap::new(),
            image: Arc::default(),
            fetchers: 0,
            unsettled: BTreeSet::new(),
        }
    }

    /// Tracks the applied metadata, which includes dynamic configs, until cancelled. Returns once all fetchers have
    /// stopped.
    pub async fn run(mut self, cancel: CancellationToken) {
        let mut images = self.parts.applied.watch();
        loop {
            let image = images.borrow_and_update().clone();
            self.reconcile(image, &cancel);
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = images.changed() => if changed.is_err() { break },
            }
        }
        self.running.clear();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// Moves the partitions that have changed to their fetchers, so that exactly the fetchers with partitions run.
    fn reconcile(&mut self, image: Arc<MetadataImage>, cancel: &CancellationToken) {
        let mut keys = std::mem::take(&mut self.unsettled);
        for change in MetadataDelta::between(&self.image, &image).topics {
            keys.extend(change.partitions.iter().map(|index| (change.id, *index)));
        }
        self.image = image;
        let fetchers = self.parts.live_config.current().replication.fetchers;
        if std::mem::replace(&mut self.fetchers, fetchers) != fetchers {
            keys.extend(self.parts.partitions.snapshot().iter().map(|it| (it.topic_id(), it.index())));
        }
        let mut changed = BTreeMap::new();
        for key in keys {
            self.place(key, &mut changed);
        }
        self.running.retain(|id, _| changed.get(id).is_none_or(|followed| !followed.is_empty()));
        for (id, followed) in changed.into_iter().filter(|(_, followed)| !followed.is_empty()) {
            match self.running.get(&id) {
                Some(running) => drop(running.partitions.send_replace(Arc::new(followed))),
                None => self.start(id, followed, cancel.child_token()),
            }
        }
    }

    /// Updates one partition's placement. `changed` collects the new assignments of the fetchers that this affects.
    fn place(&mut self, key: PartitionId, changed: &mut BTreeMap<FetcherId, Followed>) {
        let node_id = self.parts.config.node_id;
        let (topic_id, index) = key;
        let local = self.parts.partitions.any_by_id(topic_id, index);
        let (leader, leader_epoch) = local.as_ref().map_or((-1, -1), |partition| partition.leader());
        let assigned = self.image.topics.any_by_id(&topic_id).and_then(|topic| topic.partition(index));
        let assigned = assigned.filter(|assigned| assigned.replicas.contains(&node_id));
        if assigned.map_or((-1, -1), |it| (it.leader, it.leader_epoch)) != (leader, leader_epoch) {
            self.unsettled.insert(key);
        }
        let traffic = if assigned.is_some_and(|assigned| !assigned.isr.contains(&node_id)) {
            Traffic::CatchUp(fetcher_of(key, self.fetchers))
        } else if local.as_ref().is_some_and(|partition| is_internal(partition.topic())) {
            Traffic::Coordinators
        } else {
            Traffic::InSync(fetcher_of(key, self.fetchers))
        };
        let fetcher = (leader, traffic);
        let new = if leader >= 0 && leader != node_id {
            local.map(|partition| Placement { fetcher, leader_epoch, partition })
        } else {
            None
        };
        if self.placed.get(&key) == new.as_ref() {
            return;
        }
        let current = |id: &FetcherId| {
            self.running.get(id).map(|running| Followed::clone(&running.partitions.borrow())).unwrap_or_default()
        };
        if let Some(old) = self.placed.remove(&key) {
            changed.entry(old.fetcher).or_insert_with_key(current).remove(&key);
        }
        if let Some(new) = new {
            changed.entry(fetcher).or_insert_with_key(current).insert(key, new.partition.clone());
            self.placed.insert(key, new);
        }
    }

    /// Starts a fetcher on the thread that has the fewest of its kind.
    fn start(&mut self, id: FetcherId, followed: Followed, stop: CancellationToken) {
        let (leader, traffic) = &id;
        let same_kind = || self.running.iter().filter(|((_, other), _)| discriminant(other) == discriminant(traffic));
        let load = |worker: &usize| same_kind().filter(|(_, running)| running.worker == *worker).count();
        let worker = (0..self.parts.workers.count()).min_by_key(load).unwrap_or(0);
        let (partitions, assigned) = watch::channel(Arc::new(followed));
        let fetcher = LeaderFetcher::new(self.parts.clone(), *leader, assigned);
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
