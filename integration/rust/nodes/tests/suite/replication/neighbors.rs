//! Clients that exhaust a shared resource hold up neither replication nor other clients.

use goatq_integration::cluster::{create_topic, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::frame::encode_request;
use goatq_protocol::message::api_versions::ApiVersionsRequest;
use goatq_protocol::message::fetch::{FetchPartition, FetchRequest, FetchTopic};
use goatq_protocol::message::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::Request;

use super::support::{TOPIC, cluster, leader, metric};

/// Keeps the kernel from taking a response off the node's hands.
const SMALL_SOCKETS: &str = "socket.send.buffer.bytes=16384";
const RECORD_BYTES: usize = 900_000;

fn produce_request(bytes: usize) -> ProduceRequest {
    let mut builder = BatchBuilder::new(BatchOptions::default());
    builder.push(NewRecord { timestamp: -1, key: None, value: Some(&vec![7; bytes]), headers: &[] }).unwrap();
    let data = PartitionProduceData { index: 0, records: Some(builder.build().unwrap().into()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![data], ..TopicProduceData::default() };
    ProduceRequest { acks: -1, timeout_ms: 20_000, topic_data: vec![topic], ..ProduceRequest::default() }
}

fn produce(node: &Node, bytes: usize) {
    let response = Peer::connect(node.address()).unwrap().request(&produce_request(bytes), 9).unwrap().unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

fn fetch_request(fetch_offset: i64) -> FetchRequest {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..FetchPartition::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..FetchTopic::default() }];
    FetchRequest { max_wait_ms: 500, min_bytes: 1, max_bytes: 50 << 20, topics, ..FetchRequest::default() }
}

fn frame(client_id: &str, request: &impl Request, version: i16) -> Vec<u8> {
    encode_request(1, Some(&client_id.into()), request, version).unwrap().concat()
}

/// Sends bytes on a new connection, and reads nothing.
fn send(node: &Node, bytes: &[u8]) -> Peer {
    let mut peer = Peer::connect(node.address()).unwrap();
    peer.write(bytes).unwrap();
    peer
}

/// Returns a new connection if the node serves it.
fn connect_as(node: &Node, client_id: &str) -> Option<Peer> {
    let mut peer = send(node, &frame(client_id, &ApiVersionsRequest::default(), 0));
    peer.receive().unwrap().map(|_| peer)
}

fn used(node: &Node, resource: &str) -> u64 {
    metric(node, &format!("goatq_memory_used_bytes{{resource=\"{resource}\"}}"))
}

fn shortages(node: &Node, resource: &str, action: &str) -> u64 {
    metric(node, &format!("goatq_memory_shortages_total{{resource=\"{resource}\",action=\"{action}\"}}"))
}

fn until(condition: &str, mut holds: impl FnMut() -> bool) {
    wait_until(condition, || Ok(holds().then_some(()))).unwrap();
}

#[test]
fn stalled_consumers_leave_replication_alone_and_are_evicted() {
    let cluster = cluster(&["memory.limits=responses:2MiB", SMALL_SOCKETS]);
    let node = &cluster.nodes[leader(&cluster.nodes[0], 0) as usize - 1];
    (0..4).for_each(|_| produce(node, RECORD_BYTES));
    let stalled: Vec<_> = (0..4).map(|offset| send(node, &frame("stalled", &fetch_request(offset), 12))).collect();
    until("consumers wait for memory", || shortages(node, "responses", "delayed") > 0);
    (0..4).for_each(|_| produce(node, RECORD_BYTES));
    assert_eq!(shortages(node, "replication", "delayed"), 0);
    until("another consumer gets a record", || {
        let response = Peer::connect(node.address()).unwrap().request(&fetch_request(7), 12).unwrap().unwrap();
        response.responses[0].partitions[0].records.as_ref().is_some_and(|records| records.len() > RECORD_BYTES)
    });
    assert!(shortages(node, "responses", "evicted") > 0);
    drop(stalled);
    until("the memory returns", || used(node, "responses") == 0);
}

#[test]
fn cached_records_are_charged_once_for_all_slow_readers() {
    let node = Node::start(&[SMALL_SOCKETS]).unwrap();
    create_topic(&node, TOPIC, 1, 1).unwrap();
    produce(&node, RECORD_BYTES);
    let readers: Vec<_> = (0..10).map(|_| send(&node, &frame("slow", &fetch_request(0), 12))).collect();
    readers.iter().for_each(|reader| assert_eq!(reader.stream().peek(&mut [0]).unwrap(), 1));
    until("the readers share one charge", || used(&node, "responses") / RECORD_BYTES as u64 == 1);
}

#[test]
fn unfinished_requests_are_evicted_for_a_producer() {
    let node = Node::start(&["memory.limits=requests:128KiB"]).unwrap();
    create_topic(&node, TOPIC, 1, 1).unwrap();
    let _stalled = send(&node, &frame("stalled", &produce_request(RECORD_BYTES), 9)[..RECORD_BYTES]);
    until("the pool is full", || used(&node, "requests") >= RECORD_BYTES as u64);
    produce(&node, 100);
    assert_eq!(shortages(&node, "requests", "evicted"), 0, "a small request needs no room");
    produce(&node, RECORD_BYTES);
    assert_eq!(shortages(&node, "requests", "evicted"), 1);
}

#[test]
fn a_client_that_leaks_connections_is_refused_and_named() {
    let node = Node::start(&["memory.limits=connections:15"]).unwrap();
    let leaked: Vec<_> = (0..500).map_while(|_| connect_as(&node, "leaky")).collect();
    assert_eq!(leaked.len(), 102, "the limit is at least 2 MiB");
    let _rest: Vec<_> = (0..500).map_while(|id| connect_as(&node, &format!("client-{id}"))).collect();
    let doctor = || {
        let mut command = std::process::Command::new(node.command(&[]).unwrap().get_program());
        String::from_utf8(command.args(["cluster", "doctor", "-b", &node.bootstrap()]).output().unwrap().stdout)
            .unwrap()
    };
    until("the doctor names the client", || doctor().contains(r#"its largest client id is "leaky""#));
    let metrics = node.get("/metrics").unwrap();
    assert!(metrics.contains(r#"resource="connections",principal="User:ANONYMOUS",client_id="leaky"} 1671168"#));
    assert!(metrics.contains(r#"goatq_thread_longest_turn_seconds{thread="net-0"}"#));
    assert!(!node.get("/healthz").unwrap().contains("leaky"));
}

#[test]
fn brokers_connect_while_clients_fill_max_connections() {
    let cluster = cluster(&["max.connections=40"]);
    let node = &cluster.nodes[0];
    let clients: Vec<_> = (0..100).map_while(|_| connect_as(node, "app")).collect();
    assert!((20..=40).contains(&clients.len()), "{}", clients.len());
    let brokers: Vec<_> = (0..10).map_while(|_| connect_as(node, "broker-2-fetcher")).collect();
    assert_eq!(brokers.len(), 10);
}
