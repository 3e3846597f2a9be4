//! Requests the log start offsets and high watermarks that consumer lag needs: two ListOffsets requests per leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use goatq_metadata::image::MetadataImage;
use goatq_node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::PartitionId;
use goatq_protocol::message::list_offsets::{
    EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use goatq_runtime::telemetry::metrics::lag::remote::{ReadableOffsets, WatermarkSource};

/// How long a scrape waits for leaders; well below Prometheus's default scrape timeout of 10 s.
const TIMEOUT: Duration = Duration::from_secs(2);
const LIST_OFFSETS_VERSION: i16 = 7;

/// Partition indexes by topic name.
type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// Fetches high watermarks for the groups that a node coordinates.
#[derive(Debug)]
pub(crate) struct LeaderWatermarks(pub(crate) Weak<Node>);

impl WatermarkSource for LeaderWatermarks {
    fn fetch(&self) -> BoxFuture<'_, ReadableOffsets> {
        Box::pin(async {
            let Some(node) = self.0.upgrade().filter(|node| node.image().brokers.len() > 1) else {
                return ReadableOffsets::new();
            };
            let image = node.image();
            let coordinator = Arc::clone(&node);
            let leaders = node.offload.run(move || remote_partitions(&coordinator)).await;
            let requests =
                leaders.into_iter().map(|(leader, partitions)| readable_offsets(&node, &image, leader, partitions));
            join_all(requests).await.into_iter().flatten().flatten().collect()
        })
    }
}

/// Returns the partitions that have a committed offset here and a leader elsewhere, by leader.
fn remote_partitions(node: &Node) -> BTreeMap<i32, Partitions> {
    let image = node.image();
    let mut leaders = BTreeMap::<i32, Partitions>::new();
    // A coordinator holds its own lock while it appends.
    let (_, any_blocked) = super::unlocked_partitions(node);
    if any_blocked {
        return leaders;
    }
    for (topic, index, _) in super::groups::snapshot(node).0.into_iter().flat_map(|group| group.offsets) {
        let partition = image.topics.by_name(&topic).and_then(|topic| topic.partition(index));
        if let Some(partition) = partition.filter(|partition| partition.has_leader() && partition.leader != node.id) {
            leaders.entry(partition.leader).or_default().entry(topic).or_default().insert(index);
        }
    }
    leaders
}

async fn readable_offsets(
    node: &Node,
    image: &MetadataImage,
    leader: i32,
    partitions: Partitions,
) -> Option<ReadableOffsets> {
    let list = |timestamp| list_offsets(node, image, leader, &partitions, timestamp);
    let (starts, ends) = join(list(EARLIEST_TIMESTAMP), list(LATEST_TIMESTAMP)).await;
    let starts = starts?;
    Some(ends?.into_iter().filter_map(|(key, end)| Some((key, *starts.get(&key)?..end))).collect())
}

async fn list_offsets(
    node: &Node,
    image: &MetadataImage,
    leader: i32,
    partitions: &Partitions,
    timestamp: i64,
) -> Option<BTreeMap<PartitionId, i64>> {
    let lookup = |partition_index| ListOffsetsPartition { partition_index, timestamp, ..Default::default() };
    let topics = partitions.iter().map(|(name, indexes)| ListOffsetsTopic {
        name: name.as_str().into(),
        partitions: indexes.iter().copied().map(lookup).collect(),
    });
    let request = ListOffsetsRequest { replica_id: -1, topics: topics.collect(), ..Default::default() };
    let response = tokio::time::timeout(TIMEOUT, node.inter_broker.send(leader, &request, LIST_OFFSETS_VERSION)).await;
    let mut watermarks = BTreeMap::new();
    for topic in response.ok()?.ok()?.topics {
        let Some(known) = image.topics.by_name(&topic.name) else { continue };
        let found = topic.partitions.iter().filter(|partition| partition.error_code == ErrorCode::None.code());
        watermarks.extend(found.map(|partition| ((known.id, partition.partition_index), partition.offset)));
    }
    Some(watermarks)
}
