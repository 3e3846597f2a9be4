//! `kafka_network_requestmetrics_errors_total` counts each error code in the responses of every API, as Kafka does.

use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::create_topics::{CreatableTopic, CreateTopicsRequest};
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::message::heartbeat::HeartbeatRequest;
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

const TOPIC: &str = "counted";

/// Returns the API's series as `ERROR count`, sorted.
fn error_counts(node: &Node, api: &str) -> Vec<String> {
    let prefix = format!("kafka_network_requestmetrics_errors_total{{request=\"{api}\",error=\"");
    let metrics = node.get("/metrics").unwrap();
    let mut counts: Vec<_> = metrics.lines().filter_map(|line| line.strip_prefix(&prefix)).collect();
    counts.sort_unstable();
    counts.into_iter().map(|count| count.replace("\"}", "")).collect()
}

/// Builds a request for partitions 0 to 3, of which the topic has the first two.
fn produce(acks: i16) -> ProduceRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: 1_000, key: None, value: Some(b"value"), headers: &[] }).unwrap();
    let records = builder.build().unwrap();
    let partition_data = (0..4).map(|index| PartitionProduceData { index, records: Some(records.clone().into()) });
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: partition_data.collect(), ..Default::default() };
    ProduceRequest { acks, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() }
}

#[test]
fn error_codes_are_counted_for_every_api() {
    let node = Node::start(&[]).unwrap();
    let mut peer = Peer::connect(node.address()).unwrap();

    let topic = CreatableTopic { name: TOPIC.into(), num_partitions: 2, replication_factor: 1, ..Default::default() };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    for _ in 0..3 {
        peer.request(&create, 5).unwrap().unwrap();
    }
    assert_eq!(error_counts(&node, "CreateTopics"), ["NONE 1", "TOPIC_ALREADY_EXISTS 2"]);

    peer.request(&HeartbeatRequest::default(), 4).unwrap().unwrap();
    assert_eq!(error_counts(&node, "Heartbeat"), ["INVALID_GROUP_ID 1"]);

    peer.request(&produce(-1), 9).unwrap().unwrap();
    assert_eq!(error_counts(&node, "Produce"), ["NONE 2", "UNKNOWN_TOPIC_OR_PARTITION 2"]);
    peer.request(&produce(2), 9).unwrap().unwrap();
    assert_eq!(error_counts(&node, "Produce"), ["INVALID_REQUIRED_ACKS 4", "NONE 2", "UNKNOWN_TOPIC_OR_PARTITION 2"]);

    // The response has an error code of its own, besides those of its partitions.
    let partition = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: TOPIC.into(), partitions: (0..3).map(partition).collect(), ..Default::default() };
    let fetch = FetchRequest { max_bytes: 1 << 20, session_epoch: -1, topics: vec![topic], ..Default::default() };
    peer.request(&fetch, 12).unwrap().unwrap();
    peer.request(&FetchRequest { session_id: 1, session_epoch: 1, ..fetch }, 12).unwrap().unwrap();
    let expected = ["FETCH_SESSION_ID_NOT_FOUND 1", "NONE 3", "UNKNOWN_TOPIC_OR_PARTITION 1"];
    assert_eq!(error_counts(&node, "Fetch"), expected);

    // A failed request with acks=0 gets no response, yet counts.
    peer.send(1, &produce(0), 9).unwrap();
    assert!(peer.receive().unwrap().is_none());
    assert_eq!(error_counts(&node, "Produce"), ["INVALID_REQUIRED_ACKS 4", "NONE 4", "UNKNOWN_TOPIC_OR_PARTITION 4"]);
}
