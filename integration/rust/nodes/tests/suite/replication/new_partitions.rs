//! Records reach a broker before the news of their partition does.

use std::time::{Duration, Instant};

use goatq_integration::cluster::{Cluster, quorum, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::create_partitions::{CreatePartitionsAssignment, CreatePartitionsTopic};
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::*;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::{ErrorCode, Uuid};
use rustix::process::Signal;

/// Returns a cluster that fences no frozen node, its active controller and another node.
fn start() -> (Cluster, i32, i32) {
    let cluster =
        Cluster::start_with(3, &["node.silence.timeout.ms=60000", "broker.session.timeout.ms=600000"]).unwrap();
    cluster.nodes.iter().for_each(|node| wait_for_brokers(node, 3).unwrap());
    let active = wait_until("a controller", || Ok(Some(quorum(&cluster.nodes[0])?.leader_id).filter(|id| *id > 0)));
    let active = active.unwrap();
    (cluster, active, active % 3 + 1)
}

fn create(node: &Node, name: &str, leader: i32) -> Uuid {
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: vec![leader] }];
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    let created = send_request(node, &request, 7).unwrap().topics.remove(0);
    assert_eq!(created.error_code, 0, "{created:?}");
    created.topic_id
}

fn delete(node: &Node, name: &str) {
    let request = DeleteTopicsRequest { topic_names: vec![name.into()], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(send_request(node, &request, 5).unwrap().responses[0].error_code, 0);
}

fn add_partition(node: &Node, name: &str, leader: i32) {
    let assignments = Some(vec![CreatePartitionsAssignment { broker_ids: vec![leader] }]);
    let topics = vec![CreatePartitionsTopic { name: name.into(), count: 2, assignments }];
    let request = CreatePartitionsRequest { topics, timeout_ms: 30_000, ..Default::default() };
    assert_eq!(send_request(node, &request, 3).unwrap().results[0].error_code, 0);
}

fn produce(acks: i16, (name, topic_id, index): (&str, Uuid, i32)) -> ProduceRequest {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { value: Some(b"line"), ..Default::default() }).unwrap();
    let partition_data = vec![PartitionProduceData { index, records: Some(batch.build().unwrap().into()) }];
    let topic_data = vec![TopicProduceData { name: name.into(), topic_id, partition_data }];
    ProduceRequest { acks, timeout_ms: 30_000, topic_data, ..Default::default() }
}

/// Returns the error code and the offset.
fn result(response: &ProduceResponse) -> (i16, i64) {
    let partition = &response.responses[0].partition_responses[0];
    (partition.error_code, partition.base_offset)
}

#[test]
fn a_broker_waits_for_a_new_partition_and_keeps_the_order() {
    let (mut cluster, active, late) = start();
    create(cluster.node(late), "grown", late);
    create(cluster.node(late), "again", late);
    create(cluster.node(late), "elsewhere", active);
    let address = cluster.node(late).address();
    let mut peers = [(); 3].map(|()| Peer::connect(address).unwrap());
    for peer in &mut peers {
        let refused = peer.call(&produce(1, ("elsewhere", Uuid::ZERO, 0)), 9).unwrap();
        assert_eq!(result(&refused).0, ErrorCode::NotLeaderOrFollower.code());
    }

    cluster.node(late).signal(Signal::STOP).unwrap();
    create(cluster.node(active), "new", late);
    add_partition(cluster.node(active), "grown", late);
    delete(cluster.node(active), "again");
    let again = create(cluster.node(active), "again", late);
    let cases = [(("new", Uuid::ZERO, 0), 9), (("grown", Uuid::ZERO, 1), 9), (("", again, 0), 13)];
    for (peer, (partition, version)) in peers.iter_mut().zip(cases) {
        for (id, acks) in [(1, 0), (2, 0), (3, 1)] {
            peer.send(id, &produce(acks, partition), version).unwrap();
        }
    }
    cluster.node(late).signal(Signal::CONT).unwrap();
    for (peer, (partition, version)) in peers.iter_mut().zip(cases) {
        let response = peer.read_response::<ProduceResponse>(3, version).unwrap();
        assert_eq!(response.as_ref().map(result), Some((0, 2)), "{partition:?}");
    }
}

#[test]
fn a_deleted_topic_does_not_hold_up_a_producer_again_and_again() {
    let (mut cluster, _, broker) = start();
    create(cluster.node(broker), "kept", broker);
    let deleted = create(cluster.node(broker), "deleted", broker);
    delete(cluster.node(broker), "deleted");
    let address = cluster.node(broker).address();
    let write = || {
        let started = Instant::now();
        for _ in 0..20 {
            let mut peer = Peer::connect(address).unwrap();
            let mut send = |partition, version| result(&peer.call(&produce(1, partition), version).unwrap()).0;
            assert_eq!(send(("deleted", Uuid::ZERO, 0), 9), ErrorCode::UnknownTopicOrPartition.code());
            assert_eq!(send(("", deleted, 0), 13), ErrorCode::UnknownTopicId.code());
            assert_eq!(send(("kept", Uuid::ZERO, 0), 9), 0);
        }
        assert!(started.elapsed() < Duration::from_secs(30), "a wait for each request would take 80 seconds");
    };
    write();
    for id in (1..=3).filter(|id| *id != broker) {
        cluster.node(id).signal(Signal::STOP).unwrap();
    }
    write();
}
