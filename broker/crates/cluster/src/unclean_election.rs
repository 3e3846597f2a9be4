//! Unclean leader elections for topics with `unclean.leader.election.enable=true`. The active controller runs them.

use std::time::Duration;

use bytestring::ByteString;
use goatq_config::LiveConfig;
use goatq_controller::Controller;
use goatq_controller::decide::elect_leaders::{ElectLeaders, ElectedLeaders, Election};
use goatq_controller::decide::settings::UNCLEAN_ELECTION;
use goatq_controller::decide::{Command, Context, Decision};
use goatq_controller::durability::Marks;
use goatq_controller::election::{ElectionType, elect};
use goatq_controller::image::{ConfigResource, MetadataDelta, MetadataImage, NO_LEADER, PartitionImage};

const KEY: &str = UNCLEAN_ELECTION.key;

/// Minimum time between two scans of the partitions.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// Elects a leader for every leaderless partition whose topic allows data loss.
#[derive(Clone, Copy)]
pub struct UncleanElections {
    node_id: i32,
    /// This node's static value of [`KEY`], for as long as the metadata has none.
    enabled_by_default: bool,
}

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

/// Returns whether enough brokers run for a marked replica to take over without a loss.
fn is_recovering(image: &MetadataImage, marks: &Marks, partition: &PartitionImage) -> bool {
    let is_alive = |id| image.brokers.may_lead(id);
    let can_recover =
        |id| is_alive(id) && marks.may_recover(partition, id) && marks.has_quorum(partition, id, is_alive);
    partition.replicas.iter().copied().any(can_recover)
}

impl UncleanElections {
    pub fn new(config: &LiveConfig) -> Self {
        let enabled_by_default = config.settings().get(KEY).is_some_and(is_true);
        Self { node_id: config.current().identity.node_id, enabled_by_default }
    }

    /// Returns the partitions that need an election, allow it and have a live replica.
    fn due(self, image: &MetadataImage) -> Vec<(ByteString, Vec<i32>)> {
        let value = |resource| image.configs.value(&resource, KEY).map(is_true);
        let default = value(ConfigResource::broker(self.node_id)).or(UNCLEAN_ELECTION.cluster_wide(image).map(is_true));
        let is_electable = |key, partition: &PartitionImage| {
            !partition.has_leader()
                && !is_recovering(image, &Marks::of(image, key), partition)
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
    pub async fn run(self, controller: Controller) {
        let mut images = controller.watch();
        loop {
            let image = images.borrow_and_update().clone();
            if self.due(&image).is_empty() {
                let mut before = image;
                loop {
                    if images.changed().await.is_err() {
                        return;
                    }
                    let after = images.borrow_and_update().clone();
                    if may_need_election(&before, &after) {
                        break;
                    }
                    before = after;
                }
            } else if controller.status().leader == Some(self.node_id) {
                // The next scan retries whatever fails here.
                for (topic, partition, result) in controller.submit_here(self).await.unwrap_or_default() {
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
