//! Producer errors and consumer visibility when the ISR is smaller than `min.insync.replicas`.

use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::ProduceRequest;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use rdkafka::consumer::{BaseConsumer, Consumer};

use crate::replication::support::{TOPIC, assert_replicas_equal, await_isr_size, cluster, leader};

/// Returns a request with one record for partition 0.
pub(super) fn one_record(acks: i16) -> anyhow::Result<ProduceRequest> {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { timestamp: 1_700_000_000_000, value: Some(b"0 x"), ..NewRecord::default() })?;
    let data = PartitionProduceData { index: 0, records: Some(batch.build()?.into()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![data], ..TopicProduceData::default() };
    Ok(ProduceRequest { acks, timeout_ms: 1_000, topic_data: vec![topic], ..ProduceRequest::default() })
}

/// Produces one record to the leader with the given `acks` and returns the error code.
fn produce(node: &Node, acks: i16) -> anyhow::Result<ErrorCode> {
    let response = send_request(node, &one_record(acks)?, 9)?;
    let code = response.responses[0].partition_responses[0].error_code;
    ErrorCode::from_code(code).ok_or_else(|| anyhow::anyhow!("unknown error code {code}"))
}

/// Produces records until the broker returns the expected error code.
pub(crate) fn produce_until(node: &Node, acks: i16, expected: ErrorCode) {
    wait_until("Produce returns the expected error code", || Ok((produce(node, acks)? == expected).then_some(())))
        .unwrap();
}

fn write_marker(node: &Node) -> i16 {
    let topics = vec![WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes: vec![0] }];
    let markers = vec![WritableTxnMarker { producer_id: 7, topics, ..Default::default() }];
    send_request(node, &WriteTxnMarkersRequest { markers }, 1).unwrap().markers[0].topics[0].partitions[0].error_code
}

#[test]
fn records_are_not_committed_below_min_isr() {
    let mut cluster = cluster(&["min.insync.replicas=3"]);
    let leader_id = leader(&cluster.nodes[0], 0);
    produce_until(cluster.node(leader_id), -1, ErrorCode::None);
    let config = client::config_of(&cluster.nodes);
    let consumer: BaseConsumer = config.create().unwrap();
    let committed = || consumer.fetch_watermarks(TOPIC, 0, CLIENT_TIMEOUT).unwrap().1;
    let before = committed();
    let victim = if leader_id == 1 { 2 } else { 1 };
    cluster.node(victim).kill().unwrap();
    await_isr_size(&cluster.nodes, 2);
    let leader_id = leader(cluster.any().unwrap(), 0);
    produce_until(cluster.node(leader_id), -1, ErrorCode::NotEnoughReplicas);
    assert_eq!(write_marker(cluster.node(leader_id)), ErrorCode::NotEnoughReplicas.code());
    // The leader accepts acks=1, but the high watermark does not advance.
    produce_until(cluster.node(leader_id), 1, ErrorCode::None);
    assert_eq!(committed(), before);
    cluster.node(victim).restart().unwrap();
    await_isr_size(&cluster.nodes, 3);
    produce_until(cluster.node(leader_id), -1, ErrorCode::None);
    assert!(committed() >= before + 2);
    assert_eq!(write_marker(cluster.node(leader_id)), 0);
    drop(consumer);
    assert_replicas_equal(&mut cluster);
}
