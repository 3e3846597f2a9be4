//! Enforcement of quotas.

use goatq_integration::cluster::{create_topic, metadata, send_request, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::alter_client_quotas::{QuotaChange, QuotaChanges};
use goatq_protocol::message::describe_client_quotas::QuotaEntity;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::*;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};

const TOPIC: &str = "metered";
/// Bytes a second. The windows of [`start`] make it a burst of 100,000 bytes, which the test's duration hardly changes.
const RATE: f64 = 10.0;
const VALUE_BYTES: usize = 30_000;

/// A default quota for client ids.
pub(crate) fn quota(key: &str, value: f64) -> QuotaChanges {
    QuotaChanges {
        entity: vec![QuotaEntity { entity_type: "client-id".into(), entity_name: None }],
        ops: vec![QuotaChange { key: key.into(), value, remove: false }],
    }
}

fn set_quota(node: &Node, key: &str, value: f64) {
    let request = AlterClientQuotasRequest { entries: vec![quota(key, value)], validate_only: false };
    assert_eq!(send_request(node, &request, 1).unwrap().entries[0].error_code, 0);
}

fn start(key: &str) -> Node {
    let node = Node::start(&["quota.window.size.seconds=1000"]).unwrap();
    create_topic(&node, TOPIC, 1, 1).unwrap();
    set_quota(&node, key, RATE);
    node
}

fn produce_request(value_bytes: usize) -> ProduceRequest {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    let timestamp = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis().try_into().unwrap();
    batch.push(NewRecord { timestamp, key: None, value: Some(&vec![7; value_bytes]), headers: &[] }).unwrap();
    let data = PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) };
    let topic = TopicProduceData { name: TOPIC.into(), partition_data: vec![data], ..Default::default() };
    ProduceRequest { acks: -1, timeout_ms: 15_000, topic_data: vec![topic], ..Default::default() }
}

fn fill(node: &Node) {
    for _ in 0..10 {
        assert_eq!(
            send_request(node, &produce_request(VALUE_BYTES), 9).unwrap().responses[0].partition_responses[0]
                .error_code,
            0
        );
    }
}

#[test]
fn a_fetch_returns_what_is_left_of_the_quota_even_on_a_new_connection() {
    let node = start("consumer_byte_rate");
    fill(&node);
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
    let mut request = FetchRequest { max_bytes: 50 << 20, session_epoch: 0, topics, ..Default::default() };
    let mut fetch = || {
        let response = send_request(&node, &request, 12).unwrap();
        assert_eq!(response.error_code, 0);
        (request.session_id, request.session_epoch) = (response.session_id, request.session_epoch + 1);
        request.topics.clear();
        let records = response.responses.iter().flat_map(|topic| &topic.partitions[0].records);
        (records.map(|records| records.len() / VALUE_BYTES).sum::<usize>(), response.throttle_time_ms > 0)
    };
    assert_eq!(fetch(), (2, false), "the third batch would reach into the reserve");
    assert_eq!(fetch(), (1, true), "a batch larger than the remainder does not block the consumer");
    assert_eq!(fetch(), (0, true), "a backlog leaves the reserve");
    set_quota(&node, "consumer_byte_rate", 1e9);
    assert_eq!(fetch(), (10, false), "the session returns the withheld records");
}

#[test]
fn a_throttled_share_consumer_acquires_nothing() {
    let node = start("consumer_byte_rate");
    let member = "AAAAAAAAAAAAAAAAAAAAAQ";
    let join = ShareGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        ..Default::default()
    };
    let topic_id =
        metadata(&node).unwrap().topics.iter().find(|topic| topic.name.as_deref() == Some(TOPIC)).unwrap().topic_id;
    let request = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        max_wait_ms: 100,
        max_bytes: 50 << 20,
        max_records: 500,
        batch_size: 500,
        topics: vec![ShareFetchTopic { topic_id, partitions: vec![ShareFetchPartition::default()] }],
        ..Default::default()
    };
    let fetch = || {
        fill(&node);
        let response = send_request(&node, &request, 1).unwrap();
        let acquired = response.responses.iter().flat_map(|topic| &topic.partitions[0].acquired_records);
        (acquired.map(|range| range.last_offset - range.first_offset + 1).sum::<i64>(), response.throttle_time_ms > 0)
    };
    wait_until("the consumer is throttled", || {
        send_request(&node, &FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() }, 4)?;
        send_request(&node, &join, 1)?;
        let (acquired, throttled) = fetch();
        assert!(acquired <= 3, "{acquired} records exceed the burst");
        Ok(throttled.then_some(()))
    })
    .unwrap();
    assert_eq!(fetch(), (0, true));
}

#[test]
fn a_producer_is_muted_before_its_pipelined_requests_start() {
    let node = start("producer_byte_rate");
    let response = send_request(&node, &produce_request(500_000), 9).unwrap();
    assert!((40_000_000..40_100_000).contains(&response.throttle_time_ms), "{response:?}");
    let mut peer = Peer::connect(node.address()).unwrap();
    let frame = goatq_protocol::frame::encode_request(1, Some(&"goatq-test".into()), &produce_request(1), 9).unwrap();
    peer.write(&frame.concat().repeat(5)).unwrap();
    assert!(peer.read_response::<ProduceResponse>(1, 9).unwrap().unwrap().throttle_time_ms > 0);
    let next = send_request(&node, &produce_request(1), 9).unwrap();
    assert_eq!(next.responses[0].partition_responses[0].base_offset, 2);
}

#[test]
fn request_time_throttles_clients_but_not_followers() {
    let node = start("producer_byte_rate");
    set_quota(&node, "request_percentage", 1e-7);
    send_request(&node, &ListGroupsRequest::default(), 4).unwrap();
    let window_ms = 1_000_000;
    assert_eq!(send_request(&node, &MetadataRequest::default(), 12).unwrap().throttle_time_ms, window_ms);
    assert_eq!(send_request(&node, &produce_request(1), 9).unwrap().throttle_time_ms, window_ms);
    let fetch = |replica_id| send_request(&node, &FetchRequest { replica_id, ..Default::default() }, 12).unwrap();
    assert_eq!([-1, 7].map(|id| fetch(id).throttle_time_ms), [window_ms, 0]);
}

#[test]
fn private_requests_count_as_request_time() {
    let node = start("producer_byte_rate");
    set_quota(&node, "request_percentage", 1e-7);
    let mut peer = goatq_integration::peer::Peer::connect(node.address()).unwrap();
    // DescribeActivity, with the client id of the next request, so that both count against one quota.
    let id = b"goatq-test";
    let len = id.len() as u8;
    let frame =
        [&[0, 0, 0, 12 + len, 0, 58][..], &10_002_i16.to_be_bytes(), &[0, 0, 0, 7, 0, len], id, &[0, 0]].concat();
    peer.write(&frame).unwrap();
    peer.receive().unwrap().unwrap();
    assert_eq!(send_request(&node, &MetadataRequest::default(), 12).unwrap().throttle_time_ms, 1_000_000);
}

#[test]
fn mutations_over_the_quota_are_rejected_and_old_clients_are_delayed() {
    const EXCEEDED: i16 = goatq_protocol::ErrorCode::ThrottlingQuotaExceeded.code();
    let (node, timeout_ms) = (Node::start(&[]).unwrap(), 15_000);
    set_quota(&node, "controller_mutation_rate", 0.001);
    let create = |names: &[&str], replication_factor, version| {
        let topic = |name: &&str| create_topics::CreatableTopic {
            name: (*name).into(),
            num_partitions: 1,
            replication_factor,
            ..Default::default()
        };
        let request =
            CreateTopicsRequest { topics: names.iter().map(topic).collect(), timeout_ms, validate_only: false };
        let response = send_request(&node, &request, version).unwrap();
        // Each partition costs 1,000 seconds.
        (
            Vec::from_iter(response.topics.iter().map(|topic| topic.error_code)),
            (response.throttle_time_ms + 500_000) / 1_000_000,
        )
    };
    assert_eq!(create(&["invalid"], 9, 7), (vec![38], 0));
    assert_eq!(create(&["a", "b"], 1, 7), (vec![0, EXCEEDED], 1));
    assert_eq!(create(&["b"], 1, 5), (vec![0], 2));
    let topics = vec![create_partitions::CreatePartitionsTopic { name: "a".into(), count: 2, assignments: None }];
    let grow = CreatePartitionsRequest { topics, timeout_ms, validate_only: false };
    assert_eq!([3, 2].map(|version| send_request(&node, &grow, version).unwrap().results[0].error_code), [EXCEEDED, 0]);
    let delete = DeleteTopicsRequest { topic_names: vec!["a".into()], timeout_ms, ..Default::default() };
    assert_eq!(
        [5, 4].map(|version| send_request(&node, &delete, version).unwrap().responses[0].error_code),
        [EXCEEDED, 0]
    );
}

#[test]
fn connections_over_the_quota_of_their_address_are_closed() {
    let node = Node::start(&["quota.window.num=101"]).unwrap();
    let entity = vec![QuotaEntity { entity_type: "ip".into(), entity_name: Some("::ffff:127.0.0.1".into()) }];
    let entries = vec![QuotaChanges { entity, ..quota("connection_creation_rate", 1.0) }];
    send_request(&node, &AlterClientQuotasRequest { entries, validate_only: false }, 1).unwrap();
    let served = (0..200).take_while(|_| send_request(&node, &ApiVersionsRequest::default(), 0).is_ok());
    assert_eq!(served.count(), 100);
}

#[test]
fn a_listener_has_its_own_connection_rate() {
    let node = Node::start(&["listener.name.plaintext.max.connection.creation.rate=10"]).unwrap();
    let started = std::time::UNIX_EPOCH.elapsed().unwrap();
    for _ in 0..22 {
        send_request(&node, &ApiVersionsRequest::default(), 0).unwrap();
    }
    assert!((std::time::UNIX_EPOCH.elapsed().unwrap() - started).as_secs() >= 1);
}
