//! Finds the share partitions that a broker leads. Only the share coordinators know those without consumers.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::time::Duration;

use bytestring::ByteString;
use futures_util::future::join_all;
use goatq_controller::format::BASE_FORMAT_LEVEL;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use tokio::time::timeout;

use super::ShareCoordinator;
use super::state::ShareKey;

/// The private version of Envelope.
pub(crate) const VERSION: i16 = 10_016;
const TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of one coordinator's listing.
const MAX_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10016", flexible = "10016+")]
pub(crate) struct ListSharePartitionsRequest {
    pub(crate) leader: i32,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10016", flexible = "10016+")]
pub(crate) struct ListSharePartitionsResponse {
    pub(crate) error_code: i16,
    pub(crate) partitions: Vec<ListedSharePartition>,
}

/// A share partition and its stored progress.
#[derive(Debug, Clone, PartialEq, Message)]
pub(crate) struct ListedSharePartition {
    pub(crate) group: ByteString,
    pub(crate) topic: Uuid,
    pub(crate) partition: i32,
    pub(crate) start_offset: i64,
    pub(crate) delivery_complete_count: i32,
}

impl ListedSharePartition {
    pub(crate) fn key(&self) -> ShareKey {
        ShareKey { group: self.group.clone(), topic: self.topic, partition: self.partition }
    }
}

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
    pub(crate) fn list_local(&self, leader: i32) -> Vec<ListedSharePartition> {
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
