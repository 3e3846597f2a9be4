//! Unclean leader elections for topics with `unclean.leader.election.enable=true`. The active controller runs them.
//!
//! Replicas with a crash mark can take over without a loss once enough of them run. After the first one has returned,
//! an election therefore gives the others `replica.lag.time.max.ms`, and then waits while a comparison can run.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_metadata::decide::elect_leaders::{ElectLeaders, ElectedLeaders, Election};
use goatq_metadata::decide::settings::UNCLEAN_ELECTION;
use goatq_metadata::decide::{Command, Context, Decision};
use goatq_metadata::durability::Marks;
use goatq_metadata::election::{ElectionType, elect};
use goatq_metadata::image::{ConfigResource, MetadataDelta, MetadataImage, NO_LEADER, PartitionImage};
use goatq_protocol::Uuid;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

const KEY: &str = UNCLEAN_ELECTION.key;

/// Minimum time between two scans of the partitions.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// Elects a leader for every leaderless partition whose topic allows data loss.
#[derive(Clone)]
pub struct UncleanElections {
    node_id: i32,
    /// This node's static value of [`KEY`], for as long as the metadata has none.
    enabled_by_default: bool,
    max_lag: Duration,
    /// When this node first saw a marked replica run, by the partition and the leader epoch that has no leader.
    returns: BTreeMap<(PartitionKey, i32), Instant>,
    /// The time of the last scan.
    now: Instant,
}

type PartitionKey = (Uuid, i32);

fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

/// Returns whether a change can make an election due, if none was before.
fn may_need_election(before: &MetadataImage, after: &MetadataImage) -> bool {
    let delta = MetadataDelta::between(before, after);
    let mut partitions = delta.topics.iter().flat_map(|change| &change.after).flat_map(|topic| &topic.partitions);
    !delta.brokers.is_empty()
        || UNCLEAN_ELECTION.stored(before) != UNCLEAN_ELECTION.stored(after)
        || delta
            .configs
            .iter()
            .any(|resource| before.configs.value(resource, KEY) != after.configs.value(resource, KEY))
        || partitions.any(|partition| !partition.has_leader())
}

/// Returns false if the controller stops first.
async fn until_election_may_be_due(
    images: &mut watch::Receiver<Arc<MetadataImage>>,
    mut before: Arc<MetadataImage>,
) -> bool {
    while images.changed().await.is_ok() {
        let after = images.borrow_and_update().clone();
        if may_need_election(&before, &after) {
            return true;
        }
        before = after;
    }
    false
}

/// Returns whether enough brokers run for a marked replica to take over without a loss.
fn is_recovering(image: &MetadataImage, marks: &Marks, partition: &PartitionImage) -> bool {
    let is_alive = |id| image.brokers.may_lead(id);
    let can_recover =
        |id| is_alive(id) && marks.may_recover(partition, id) && marks.has_quorum(partition, id, is_alive);
    partition.replicas.iter().copied().any(can_recover)
}

/// Returns whether a marked replica runs that could take over after a comparison.
fn has_returned(image: &MetadataImage, marks: &Marks, partition: &PartitionImage) -> bool {
    partition.replicas.iter().any(|id| image.brokers.may_lead(*id) && marks.may_recover(partition, *id))
}

impl UncleanElections {
    pub fn new(config: &LiveConfig) -> Self {
        Self {
            node_id: config.current().identity.node_id,
            enabled_by_default: config.settings().get(KEY).is_some_and(is_true),
            max_lag: config.current().replication.max_lag,
            returns: BTreeMap::new(),
            now: Instant::now(),
        }
    }

    /// Notes the marked replicas that have returned. Every controller does, so a failover does not restart the wait.
    fn scan(&mut self, image: &MetadataImage, now: Instant) {
        let earlier = std::mem::take(&mut self.returns);
        self.now = now;
        for key in Marks::partitions(image) {
            let Some(partition) = image.topics.by_id(&key.0).and_then(|topic| topic.partition(key.1)) else { continue };
            let vacancy = (key, partition.leader_epoch);
            if let Some(since) = earlier.get(&vacancy) {
                self.returns.insert(vacancy, *since);
            } else if has_returned(image, &Marks::of(image, key), partition) {
                self.returns.insert(vacancy, now);
            }
        }
    }

    /// Returns whether the replicas may still recover without a loss.
    fn awaits_comparison(&self, image: &MetadataImage, key: PartitionKey, partition: &PartitionImage) -> bool {
        let marks = Marks::of(image, key);
        let is_early = match self.returns.get(&(key, partition.leader_epoch)) {
            Some(since) => self.now < *since + self.max_lag,
            // It may have returned since the scan.
            None => has_returned(image, &marks, partition),
        };
        is_early || is_recovering(image, &marks, partition)
    }

    /// Returns the partitions that need an election, allow it and have a live replica.
    fn due(&self, image: &MetadataImage) -> Vec<(ByteString, Vec<i32>)> {
        let value = |resource| image.configs.value(&resource, KEY).map(is_true);
        let default = value(ConfigResource::broker(self.node_id)).or(UNCLEAN_ELECTION.cluster_wide(image).map(is_true));
        let is_electable = |key, partition: &PartitionImage| {
            !partition.has_leader()
                && !self.awaits_comparison(image, key, partition)
                && elect(partition, |id| image.brokers.may_lead(id), ElectionType::Unclean).leader != NO_LEADER
        };
        let mut due = Vec::new();
        for topic in image.topics.iter() {
            if value(ConfigResource::topic(&*topic.name)).or(default).unwrap_or(self.enabled_by_default) {
                let indexes = (0..topic.partition_count())
                    .filter(|i| topic.partition(*i).is_some_and(|it| is_electable((topic.id, *i), it)));
                due.push((topic.name.clone(), indexes.collect::<Vec<_>>()));
            }
        }
        due.retain(|(_, indexes)| !indexes.is_empty());
        due
    }

    /// Runs the elections whenever this node is the active controller, until the controller stops.
    pub async fn run(mut self, controller: Controller) {
        let mut images = controller.watch();
        loop {
            let image = images.borrow_and_update().clone();
            self.scan(&image, Instant::now());
            if self.due(&image).is_empty() {
                let deadline =
                    self.returns.values().map(|since| *since + self.max_lag).filter(|end| *end > self.now).min();
                let change = until_election_may_be_due(&mut images, image);
                let is_running = match deadline {
                    Some(deadline) => timeout_at(deadline, change).await.unwrap_or(true),
                    None => change.await,
                };
                if !is_running {
                    return;
                }
            } else if controller.status().leader == Some(self.node_id) {
                // The next scan retries whatever fails here.
                for (topic, partition, result) in controller.submit_here(self.clone()).await.unwrap_or_default() {
                    let Some(elected) = result.ok().filter(|elected| elected.is_unclean) else { continue };
                    tracing::warn!(%topic, partition, leader = elected.leader, lost_from = ?elected.at_risk,
                        "unclean leader election ({KEY}=true): acknowledged records that the new leader lacks are lost");
                }
            }
            tokio::time::sleep(SCAN_INTERVAL).await;
        }
    }
}

impl Command for UncleanElections {
    type Response = ElectedLeaders;
    const IS_URGENT: bool = true;

    /// Reads the config again, so that no election follows a change that turned it off.
    fn decide(self, cx: &mut Context<'_>) -> Decision<ElectedLeaders> {
        ElectLeaders { election: Election::Unclean, partitions: Some(self.due(cx.image)) }.decide(cx)
    }
}
