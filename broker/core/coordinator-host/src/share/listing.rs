//! Finds the share partitions of a broker's replicas. Only the share coordinators know those without consumers.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use futures_util::future::join_all;
use goatq_config::queue::TopicQueue;
use goatq_coordinator::share::state::ShareKey;
use goatq_rpc::list_share_partitions::{
    ListSharePartitionsRequest, ListSharePartitionsResponse, ListedSharePartition, VERSION,
};
use tokio::time::timeout;

use super::ShareCoordinator;

const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of one coordinator's listing.
const MAX_BYTES: usize = 8 << 20;

impl ShareCoordinator {
    /// Returns the share partitions that this node leads and those of the queue topics that it
    /// follows. Also returns whether every coordinator has listed all of its own.
    pub async fn list_hosted(&self) -> (Vec<ListedSharePartition>, bool) {
        let image = self.placement.images.borrow().clone();
        let request = ListSharePartitionsRequest { leader: self.placement.node_id, follows: true };
        let Some(topic) = image.topics.by_name(self.placement.topic.name()) else { return (Vec::new(), true) };
        let others: BTreeSet<i32> =
            topic.partitions.iter().map(|shard| shard.leader).filter(|id| *id >= 0 && *id != request.leader).collect();
        let responses =
            join_all(others.into_iter().map(|id| timeout(TIMEOUT, self.inter_broker.send(id, &request, VERSION))))
                .await;
        let responses: Vec<_> = responses.into_iter().flatten().flatten().chain([self.list_local(&request)]).collect();
        let shards: BTreeSet<_> = responses.iter().flat_map(|response| &response.shards).collect();
        let is_complete = shards.len() == topic.partitions.len();
        (responses.into_iter().flat_map(|response| response.partitions).collect(), is_complete)
    }

    /// Lists the share partitions of a broker in the loaded shards of this node.
    pub fn list_local(&self, request: &ListSharePartitionsRequest) -> ListSharePartitionsResponse {
        let image = self.placement.images.borrow().clone();
        let is_hosted = |key: &ShareKey| {
            let topic = image.topics.by_id(&key.topic)?;
            let partition = topic.partition(key.partition)?;
            let follows = partition.replicas.contains(&request.leader);
            Some(partition.leader == request.leader || (follows && TopicQueue::of(&image, &topic.name).is_some()))
        };
        let loaded = || self.runtime.partitions().into_iter().filter(|(shard, _)| self.runtime.is_loaded(*shard));
        let before: BTreeSet<_> = loaded().collect();
        let mut listed = Vec::new();
        let mut bytes = 0;
        self.runtime.inspect(|shard| {
            for (key, state) in shard.durable().0.iter().filter(|(key, _)| is_hosted(key) == Some(true)) {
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
        let whole = loaded().filter(|shard| bytes <= MAX_BYTES && before.contains(shard));
        ListSharePartitionsResponse {
            error_code: 0,
            partitions: listed,
            shards: whole.map(|(shard, _)| shard).collect(),
        }
    }
}
