//! Finds the share partitions that a broker leads. Only the share coordinators know those without consumers.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_controller::format::BASE_FORMAT_LEVEL;
use goatq_coordinator::share::state::ShareKey;
use goatq_rpc::list_share_partitions::{ListSharePartitionsRequest, ListedSharePartition, VERSION};
use tokio::time::timeout;

use super::ShareCoordinator;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of one coordinator's listing.
const MAX_BYTES: usize = 8 << 20;

impl ShareCoordinator {
    /// Returns the share partitions that this node leads, from the coordinators that respond.
    pub(crate) async fn list_led(&self) -> Vec<ListedSharePartition> {
        let image = self.placement.images.borrow().clone();
        let request = ListSharePartitionsRequest { leader: self.placement.node_id };
        let topic = image
            .topics
            .by_name(self.placement.topic.name())
            .filter(|_| image.features.format_level() > BASE_FORMAT_LEVEL);
        let Some(topic) = topic else { return Vec::new() };
        let others: BTreeSet<i32> =
            topic.partitions.iter().map(|shard| shard.leader).filter(|id| *id >= 0 && *id != request.leader).collect();
        let responses =
            join_all(others.into_iter().map(|id| timeout(TIMEOUT, self.inter_broker.send(id, &request, VERSION))))
                .await;
        responses
            .into_iter()
            .flatten()
            .flatten()
            .flat_map(|response| response.partitions)
            .chain(self.list_local(request.leader))
            .collect()
    }

    /// Returns the share partitions with this leader in the loaded shards of this node.
    pub fn list_local(&self, leader: i32) -> Vec<ListedSharePartition> {
        let image = self.placement.images.borrow().clone();
        let leader_of = |key: &ShareKey| Some(image.topics.by_id(&key.topic)?.partition(key.partition)?.leader);
        let (mut listed, mut bytes) = (Vec::new(), 0);
        self.runtime.inspect(|shard| {
            for (key, state) in shard.durable().0.iter().filter(|(key, _)| leader_of(key) == Some(leader)) {
                bytes += size_of::<ListedSharePartition>() + key.group.len();
                if bytes > MAX_BYTES {
                    return ControlFlow::Break(());
                }
                listed.push(ListedSharePartition {
                    group: key.group.clone(),
                    topic: key.topic,
                    partition: key.partition,
                    start_offset: state.progress.start_offset,
                    delivery_complete_count: state.progress.delivery_complete_count,
                });
            }
            ControlFlow::Continue(())
        });
        listed
    }
}
