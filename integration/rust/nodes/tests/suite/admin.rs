//! Tests the admin APIs against real processes: elections, reassignments, and broker and voter changes.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Instant;

use anyhow::Context;
use goatq_integration::client::{self, CLIENT_TIMEOUT};
use goatq_integration::cluster::{self, CLUSTER_ID, Cluster, quorum, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::{self, Node};
use goatq_integration::peer::Peer;
use goatq_protocol::message::add_raft_voter::Listener;
use goatq_protocol::message::alter_client_quotas::{QuotaChange, QuotaChanges};
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use goatq_protocol::message::describe_client_quotas::QuotaEntity;
use goatq_protocol::message::elect_leaders::TopicPartitions;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::list_partition_reassignments::{
    ListPartitionReassignmentsTopics, OngoingPartitionReassignment,
};
use goatq_protocol::message::metadata::MetadataResponsePartition;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::{
    AddRaftVoterRequest, AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, CreateTopicsRequest,
    ElectLeadersRequest, FetchRequest, ListPartitionReassignmentsRequest, ProduceRequest, RemoveRaftVoterRequest,
    UnregisterBrokerRequest, UnregisterControllerRequest,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::{ErrorCode, Uuid};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Message;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};

/// Creates a topic with a manual assignment.
fn create(node: &Node, name: &str, replicas: &[&[i32]]) {
    let assignments = (0..).zip(replicas).map(|(partition_index, replicas)| CreatableReplicaAssignment {
        partition_index,
        broker_ids: replicas.to_vec(),
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 15_000, ..CreateTopicsRequest::default() };
    let response = send_request(node, &request, 7).unwrap();
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

fn partition(node: &Node, topic: &str) -> anyhow::Result<MetadataResponsePartition> {
    cluster::partition(node, topic, 0)?.with_context(|| format!("topic {topic} not found"))
}

/// Reassigns partition 0 and returns the top-level and partition error codes.
fn reassign(node: &Node, topic: &str, replicas: Option<&[i32]>, version: i16, change_factor: bool) -> (i16, i16) {
    let partitions = vec![ReassignablePartition { partition_index: 0, replicas: replicas.map(<[i32]>::to_vec) }];
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: 15_000,
        allow_replication_factor_change: change_factor,
        topics: vec![ReassignableTopic { name: topic.into(), partitions }],
    };
    let response = send_request(node, &request, version).unwrap();
    let partition = response.responses.first().map(|topic| &topic.partitions[0]);
    (response.error_code, partition.map_or(0, |partition| partition.error_code))
}

/// Lists the reassignments in progress.
fn list_reassignments(node: &Node, topics: Option<&[&str]>) -> Vec<(String, OngoingPartitionReassignment)> {
    let requested = topics.map(|topics| {
        let named =
            |name: &&str| ListPartitionReassignmentsTopics { name: (*name).into(), partition_indexes: vec![0, 7] };
        topics.iter().map(named).collect()
    });
    let response =
        send_request(node, &ListPartitionReassignmentsRequest { topics: requested, timeout_ms: 15_000 }, 0).unwrap();
    assert_eq!(response.error_code, 0);
    let each = response.topics.into_iter();
    each.flat_map(|topic| topic.partitions.into_iter().map(move |one| (topic.name.to_string(), one))).collect()
}

/// Runs an election for partition 0 and returns the top-level error code, partition error code and message.
fn elect(node: &Node, topic: &str, election_type: i8) -> (i16, i16, Option<String>) {
    let partitions = vec![TopicPartitions { topic: topic.into(), partitions: vec![0] }];
    let request = ElectLeadersRequest { election_type, topic_partitions: Some(partitions), timeout_ms: 15_000 };
    let response = send_request(node, &request, 2).unwrap();
    let result = response.replica_election_results.first().map(|topic| topic.partition_result[0].clone());
    let result = result.unwrap_or_default();
    (response.error_code, result.error_code, result.error_message.map(|message| message.to_string()))
}

fn write(node: &Node, topic: &str, values: std::ops::Range<i32>) {
    let mut config = client::config(node);
    config.set("enable.idempotence", "true").set("acks", "all");
    let producer: BaseProducer = config.create().unwrap();
    for value in values {
        producer.send(BaseRecord::<[u8], _>::to(topic).payload(&value.to_string()).partition(0)).unwrap();
    }
    producer.flush(CLIENT_TIMEOUT).unwrap();
}

fn read(node: &Node, topic: &str, count: i32) -> BTreeSet<i32> {
    let mut config = client::config(node);
    config.set("group.id", "readers").set("auto.offset.reset", "earliest").set("enable.auto.commit", "false");
    let consumer: BaseConsumer = config.create().unwrap();
    let mut assignment = rdkafka::TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, rdkafka::Offset::Beginning).unwrap();
    consumer.assign(&assignment).unwrap();
    let value = |_| std::str::from_utf8(client::next(&consumer).unwrap().payload().unwrap()).unwrap().parse().unwrap();
    (0..count).map(value).collect()
}

/// Waits until partition 0 has a leader and exactly these replicas, all in sync, and no reassignment is in progress.
fn wait_for_replicas(node: &Node, topic: &str, replicas: &[i32]) {
    wait_until("the replicas have moved", || {
        let now = partition(node, topic)?;
        let in_sync: BTreeSet<_> = now.isr_nodes.iter().collect();
        let reached = now.replica_nodes == replicas && in_sync == replicas.iter().collect();
        Ok((reached && now.leader_id != -1 && list_reassignments(node, None).is_empty()).then_some(()))
    })
    .unwrap();
}

#[test]
fn replicas_move_to_other_brokers() {
    let cluster = Cluster::start(3).unwrap();
    let node = &cluster.nodes[0];
    wait_for_brokers(node, 3).unwrap();
    create(node, "moved", &[&[1]]);
    write(node, "moved", 0..100);
    assert_eq!(list_reassignments(node, None), []);

    // Invalid requests get the same error codes as in Kafka.
    let code = |error: ErrorCode| (0, error.code());
    assert_eq!(reassign(node, "moved", None, 0, true), code(ErrorCode::NoReassignmentInProgress));
    assert_eq!(reassign(node, "moved", Some(&[]), 0, true), code(ErrorCode::InvalidReplicaAssignment));
    assert_eq!(reassign(node, "moved", Some(&[2, 2]), 0, true), code(ErrorCode::InvalidReplicaAssignment));
    assert_eq!(reassign(node, "moved", Some(&[9]), 0, true), code(ErrorCode::InvalidReplicaAssignment));
    assert_eq!(reassign(node, "nope", Some(&[2]), 0, true), code(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(reassign(node, "moved", Some(&[2, 3]), 1, false), code(ErrorCode::InvalidReplicationFactor));
    assert_eq!(partition(node, "moved").unwrap().replica_nodes, [1]);

    // Move to another broker, sending the request to a third node.
    assert_eq!(reassign(&cluster.nodes[2], "moved", Some(&[2]), 1, false), (0, 0));
    wait_for_replicas(node, "moved", &[2]);
    assert_eq!(partition(node, "moved").unwrap().leader_id, 2);
    write(node, "moved", 100..200);
    assert_eq!(read(&cluster.nodes[2], "moved", 200), (0..200).collect());

    // Add and reorder replicas. The leader stays until an election is requested.
    assert_eq!(reassign(node, "moved", Some(&[3, 1, 2]), 1, true), (0, 0));
    wait_for_replicas(node, "moved", &[3, 1, 2]);
    assert_eq!(partition(node, "moved").unwrap().leader_id, 2);
    assert_eq!(elect(node, "nope", 0).1, ErrorCode::UnknownTopicOrPartition.code());
    assert_eq!(elect(node, "moved", 2).0, ErrorCode::InvalidRequest.code());
    assert_eq!(elect(node, "moved", 1).1, ErrorCode::ElectionNotNeeded.code());
    assert_eq!(elect(node, "moved", 0), (0, 0, None));
    assert_eq!(partition(node, "moved").unwrap().leader_id, 3);
    assert_eq!(elect(node, "moved", 0).1, ErrorCode::ElectionNotNeeded.code());
    write(node, "moved", 200..300);
    assert_eq!(read(node, "moved", 300), (0..300).collect());
}

#[test]
fn reassignment_to_a_dead_broker_can_be_cancelled() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    create(&cluster.nodes[0], "stuck", &[&[1]]);
    create(&cluster.nodes[0], "torn", &[&[3, 1]]);
    write(&cluster.nodes[0], "stuck", 0..10);
    cluster.nodes[2].kill().unwrap();
    let node = &cluster.nodes[0];
    wait_for_brokers(node, 2).unwrap();

    assert_eq!(reassign(node, "stuck", Some(&[3]), 1, true), (0, 0));
    let expected = OngoingPartitionReassignment {
        partition_index: 0,
        replicas: vec![3, 1],
        adding_replicas: vec![3],
        removing_replicas: vec![1],
    };
    assert_eq!(list_reassignments(node, None), [("stuck".to_owned(), expected.clone())]);
    assert_eq!(list_reassignments(node, Some(&["stuck", "nope"])), [("stuck".to_owned(), expected)]);
    assert_eq!(list_reassignments(node, Some(&["torn"])), []);
    write(node, "stuck", 10..20);
    assert_eq!(reassign(node, "stuck", None, 1, true), (0, 0));
    wait_for_replicas(node, "stuck", &[1]);
    assert_eq!(read(node, "stuck", 20), (0..20).collect());
    assert_eq!(elect(node, "torn", 0).1, ErrorCode::PreferredLeaderNotAvailable.code());
}

/// Sends AddRaftVoter and returns the error code.
fn add_voter(node: &Node, id: i32, directory: Uuid, cluster: &str) -> i16 {
    let listener = Listener { name: "CONTROLLER".into(), host: "localhost".into(), port: 1 };
    let request = AddRaftVoterRequest {
        cluster_id: Some(cluster.into()),
        timeout_ms: 15_000,
        voter_id: id,
        voter_directory_id: directory,
        listeners: vec![listener],
        ack_when_committed: true,
    };
    send_request(node, &request, 1).unwrap().error_code
}

fn remove_voter(node: &Node, id: i32, directory: Uuid) -> i16 {
    let request = RemoveRaftVoterRequest { cluster_id: None, voter_id: id, voter_directory_id: directory };
    send_request(node, &request, 0).unwrap().error_code
}

fn unregister(node: &Node, broker_id: i32) -> i16 {
    send_request(node, &UnregisterBrokerRequest { broker_id }, 0).unwrap().error_code
}

/// Node ids with their directory ids.
type Members = Vec<(i32, Uuid)>;

/// Returns the voters and observers, once all voters' directory ids are known.
fn members(node: &Node) -> (Members, Members) {
    wait_until("all directories are known", || {
        let seen = quorum(node)?;
        let list = |nodes: &[goatq_protocol::message::describe_quorum::DescribeQuorumReplica]| {
            nodes.iter().map(|node| (node.replica_id, node.replica_directory_id)).collect::<Vec<_>>()
        };
        let (voters, observers) = (list(&seen.current_voters), list(&seen.observers));
        Ok(voters.iter().all(|(_, directory)| !directory.is_zero()).then_some((voters, observers)))
    })
    .unwrap()
}

fn ids(members: &[(i32, Uuid)]) -> Vec<i32> {
    members.iter().map(|(id, _)| *id).collect()
}

#[test]
fn voters_and_brokers_can_be_added_and_removed() {
    let mut cluster = Cluster::start(3).unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    create(&cluster.nodes[0], "kept", &[&[2]]);

    // One node is added manually and one auto-joins.
    let manual = cluster.start_controller(4, &[]).unwrap();
    wait_for_brokers(&manual, 4).unwrap();
    let (voters, observers) = members(&manual);
    assert_eq!((ids(&voters), ids(&observers)), (vec![1, 2, 3], vec![4]));
    let fourth = observers[0].1;
    assert_eq!(add_voter(&manual, 4, fourth, "sheep"), ErrorCode::InconsistentClusterId.code());
    assert_eq!(add_voter(&manual, 4, Uuid::ZERO, CLUSTER_ID), ErrorCode::InvalidRequest.code());
    assert_eq!(add_voter(&manual, 4, voters[0].1, CLUSTER_ID), ErrorCode::RequestTimedOut.code());
    assert_eq!(add_voter(&manual, 1, voters[0].1, CLUSTER_ID), ErrorCode::DuplicateVoter.code());
    assert_eq!(add_voter(&manual, 4, fourth, CLUSTER_ID), 0);
    let auto_joined = cluster.start_controller(5, &["controller.quorum.auto.join.enable=true"]).unwrap();
    wait_until("node 5 is a voter", || Ok((ids(&members(&auto_joined).0) == [1, 2, 3, 4, 5]).then_some(()))).unwrap();

    // The active controller is removed and becomes an observer.
    let leader = wait_until("a leader", || quorum(&manual).map(Some)).unwrap().leader_id;
    let other = if leader == 1 { 2 } else { 1 };
    let directory = |id: i32| members(&manual).0.into_iter().find(|(voter, _)| *voter == id).unwrap().1;
    let (leader_directory, other_directory) = (directory(leader), directory(other));
    assert_eq!(remove_voter(&manual, leader, other_directory), ErrorCode::VoterNotFound.code());
    assert_eq!(remove_voter(&manual, leader, Uuid::ZERO), ErrorCode::InvalidRequest.code());
    assert_eq!(remove_voter(&manual, leader, leader_directory), 0);
    assert_eq!(remove_voter(&manual, leader, leader_directory), ErrorCode::VoterNotFound.code());
    let (voters, observers) = members(&manual);
    assert_eq!((voters.len(), ids(&observers)), (4, vec![leader]));

    // It stays an observer after restarting with its original config.
    cluster.node(leader).kill().unwrap();
    create(&manual, "without", &[&[4]]);
    assert_eq!(unregister(&manual, 9), ErrorCode::BrokerIdNotRegistered.code());
    cluster.node(leader).restart().unwrap();
    wait_for_brokers(cluster.node(leader), 5).unwrap();
    assert_eq!(members(&manual).0.len(), 4);

    // Another voter fails permanently.
    cluster.node(other).kill().unwrap();
    wait_for_brokers(&manual, 4).unwrap();
    assert_eq!(remove_voter(&manual, other, other_directory), 0);
    assert_eq!(unregister(&manual, other), 0);
    assert_eq!(unregister(&manual, other), ErrorCode::BrokerIdNotRegistered.code());
    let controller = |controller_id| -> anyhow::Result<i16> {
        Ok(send_request(&manual, &UnregisterControllerRequest { controller_id }, 0)?.error_code)
    };
    wait_until("the dead controller is unregistered", || {
        Ok((controller(other)? == ErrorCode::ControllerIdNotRegistered.code()).then_some(()))
    })
    .unwrap();
    assert!(!ids(&members(&manual).1).contains(&other));
    assert_eq!(controller(4).unwrap(), ErrorCode::InvalidRequest.code());
}

/// Runs `goatq cluster` and returns whether it succeeded, and its output.
fn goatq_cluster(node: &Node, args: &[&str]) -> (bool, String) {
    let mut command = Command::new(node::binary().unwrap());
    let output = command.arg("cluster").args(args).args(["-b", &node.bootstrap()]).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap() + &String::from_utf8_lossy(&output.stderr))
}

#[test]
fn cli_shows_cluster_status_and_drains_a_broker() {
    let cluster = Cluster::start(3).unwrap();
    let node = &cluster.nodes[0];
    wait_for_brokers(node, 3).unwrap();
    create(node, "full", &[&[3, 1]]);
    create(node, "everywhere", &[&[1, 2, 3]]);
    write(node, "full", 0..10);
    wait_for_replicas(node, "full", &[3, 1]);
    wait_for_replicas(node, "everywhere", &[1, 2, 3]);
    let (success, status) = goatq_cluster(node, &["status"]);
    assert!(success && status.contains("2 topics, 2 partitions: 0 without leader, 0 under-replicated"), "{status}");
    let (_, json) = goatq_cluster(node, &["status", "--json"]);
    let report: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!((&report["nodes"][2]["replicas"], &report["nodes"][2]["leads"]), (&2.into(), &1.into()), "{json}");
    assert_eq!(report["nodes"][0]["fenced"], false);

    let (success, output) = goatq_cluster(node, &["drain", "3", "--dry-run"]);
    assert!(
        success && output.contains("full-0: [3, 1] -> [2, 1]") && output.contains("everywhere-0: stays"),
        "{output}"
    );
    assert_eq!(list_reassignments(node, None), []);
    let (success, output) = goatq_cluster(node, &["drain", "3"]);
    assert!(!success && output.contains("broker 3 has 1 replicas"), "{output}");
    wait_for_replicas(node, "full", &[2, 1]);
    assert_eq!(read(node, "full", 10), (0..10).collect());
}

/// A single node grows into a quorum: new nodes become voters, and the original can then stop and return.
#[test]
fn single_node_grows_into_a_cluster() {
    let mut cluster = Cluster::start(1).unwrap();
    wait_for_brokers(&cluster.nodes[0], 1).unwrap();
    create(&cluster.nodes[0], "first", &[&[1]]);
    write(&cluster.nodes[0], "first", 0..10);
    let join = ["controller.quorum.auto.join.enable=true"];
    let joined: Vec<_> = [2, 3].into_iter().map(|id| cluster.start_controller(id, &join).unwrap()).collect();
    wait_until("all nodes are voters", || Ok((ids(&members(&joined[0]).0) == [1, 2, 3]).then_some(()))).unwrap();
    assert_eq!(reassign(&joined[1], "first", Some(&[1, 2, 3]), 1, true), (0, 0));
    wait_for_replicas(&joined[0], "first", &[1, 2, 3]);
    cluster.nodes[0].kill().unwrap();
    wait_for_brokers(&joined[0], 2).unwrap();
    write(&joined[0], "first", 10..20);
    cluster.nodes[0].restart().unwrap();
    wait_for_brokers(&cluster.nodes[0], 3).unwrap();
    wait_for_replicas(&cluster.nodes[0], "first", &[1, 2, 3]);
    assert_eq!(read(&cluster.nodes[0], "first", 20), (0..20).collect());
}

/// Produces 150,000 bytes and returns `throttle_time_ms`.
fn produce_large(peer: &mut Peer) -> i32 {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { value: Some(&[7; 150_000]), ..NewRecord::default() }).unwrap();
    let data = PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) };
    let topic = TopicProduceData { name: "limited".into(), partition_data: vec![data], ..TopicProduceData::default() };
    let request = ProduceRequest { acks: 1, timeout_ms: 15_000, topic_data: vec![topic], ..ProduceRequest::default() };
    let response = peer.request(&request, 9).unwrap().unwrap();
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    response.throttle_time_ms
}

#[test]
fn client_over_quota_is_throttled_and_muted() {
    let node = Node::start(&["quota.window.num=2"]).unwrap();
    create(&node, "limited", &[&[1]]);
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(produce_large(&mut peer), 0, "no quota is set yet");
    let op = |key: &str| QuotaChange { key: key.into(), value: 100_000.0, remove: false };
    let entity = vec![QuotaEntity { entity_type: "user".into(), entity_name: None }];
    let ops = vec![op("producer_byte_rate"), op("consumer_byte_rate")];
    let request = AlterClientQuotasRequest { entries: vec![QuotaChanges { entity, ops }], validate_only: false };
    assert_eq!(send_request(&node, &request, 1).unwrap().entries[0].error_code, 0);

    // One of the two windows, 100,000 bytes, is within quota. The remainder costs half a second.
    let throttle_ms = produce_large(&mut peer);
    assert!((1..=2_000).contains(&throttle_ms), "{throttle_ms} ms");
    let start = Instant::now();
    peer.request(&FetchRequest { replica_id: -1, ..FetchRequest::default() }, 11).unwrap().unwrap();
    let waited = start.elapsed().as_millis();
    assert!(
        waited >= u128::try_from(throttle_ms / 2).unwrap(),
        "the next request was served after {waited} ms of a {throttle_ms} ms throttle"
    );

    let partition = FetchPartition { partition: 0, partition_max_bytes: 1 << 20, ..FetchPartition::default() };
    let topic = FetchTopic { topic: "limited".into(), partitions: vec![partition], ..FetchTopic::default() };
    let request = FetchRequest { replica_id: -1, max_bytes: 1 << 20, topics: vec![topic], ..FetchRequest::default() };
    let fetch_throttle_ms = send_request(&node, &request, 11).unwrap().throttle_time_ms;
    assert!(fetch_throttle_ms > 0, "fetches must be throttled too");
}
