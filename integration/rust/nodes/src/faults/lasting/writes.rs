//! Single `acks=all` writes to partitions that the load does not write to.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context;
use bytes::Bytes;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

use super::SETTLE_LIMIT;
use crate::faults::test_node::TestNode;
use crate::faults::testbed::{Testbed, metadata, send_request, wait_until};
use crate::traffic::history::PartitionKey;

/// Writes one record to each partition, retrying for up to [`SETTLE_LIMIT`]. `guide` supplies the metadata.
pub(in crate::faults) fn write_to_each(
    testbed: &Testbed,
    guide: &TestNode,
    mut pending: BTreeSet<PartitionKey>,
    value: &[u8],
) -> anyhow::Result<()> {
    let timestamp = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp, value: Some(value), ..NewRecord::default() })?;
    let batch = builder.build()?;
    let written = wait_until("acks=all writes", SETTLE_LIMIT, || {
        for (leader, request) in requests_by_leader(guide, &pending, &batch)? {
            let Some(node) = testbed.nodes.iter().find(|node| node.id == leader) else { continue };
            for topic in send_request(node, &request, 9).into_iter().flat_map(|response| response.responses) {
                for partition in topic.partition_responses.iter().filter(|partition| partition.error_code == 0) {
                    pending.remove(&(topic.name.to_string(), partition.index));
                }
            }
        }
        pending.is_empty().then_some(())
    });
    written.with_context(|| format!("these partitions took no write: {pending:?}"))
}

fn requests_by_leader(
    guide: &TestNode,
    partitions: &BTreeSet<PartitionKey>,
    batch: &Bytes,
) -> Option<BTreeMap<i32, ProduceRequest>> {
    let mut requests = BTreeMap::new();
    for topic in metadata(guide).ok()?.topics {
        let name = topic.name?;
        for partition in topic.partitions {
            if !partitions.contains(&(name.to_string(), partition.partition_index)) {
                continue;
            }
            let data = PartitionProduceData { index: partition.partition_index, records: Some(batch.clone().into()) };
            let request = requests.entry(partition.leader_id).or_insert_with(|| ProduceRequest {
                acks: -1,
                timeout_ms: 2_000,
                ..ProduceRequest::default()
            });
            let topic = TopicProduceData { name: name.clone(), partition_data: vec![data], ..Default::default() };
            request.topic_data.push(topic);
        }
    }
    Some(requests)
}
