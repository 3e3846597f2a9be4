//! Planned changes of leader.

use std::time::{Duration, Instant};

use goatq_integration::client;
use goatq_integration::cluster::{create_topic, metadata, send_request, wait_until};
use goatq_integration::ledger::Ledger;
use goatq_integration::node::Node;
use goatq_integration::workload::{Writer, read_all};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_partition_reassignments::{ReassignablePartition, ReassignableTopic};
use goatq_protocol::message::{AlterPartitionReassignmentsRequest, ElectLeadersRequest};

use crate::replication::min_insync::produce_until;
use crate::replication::support::{self, await_isr_size, cluster, leader};

const TOPIC: &str = "elected";
const PARTITIONS: i32 = 9;
const ROUNDS: i32 = 15;

/// Makes another broker the leader of every partition.
fn rotate_leaders(node: &Node, round: i32) {
    let replicas = |index| (0..3).map(|position| (index + round + position) % 3 + 1).collect::<Vec<i32>>();
    let partitions =
        (0..PARTITIONS).map(|at| ReassignablePartition { partition_index: at, replicas: Some(replicas(at)) });
    let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions: partitions.collect() }];
    let reassign = AlterPartitionReassignmentsRequest { timeout_ms: 15_000, topics, ..Default::default() };
    let elect = ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 15_000 };
    wait_until("the preferred replicas lead", || {
        send_request(node, &reassign, 0)?;
        send_request(node, &elect, 2)?;
        let topics = metadata(node)?.topics;
        let mut partitions =
            topics.iter().filter(|topic| topic.name.as_deref() == Some(TOPIC)).flat_map(|topic| &topic.partitions);
        Ok(partitions.all(|partition| partition.leader_id == replicas(partition.partition_index)[0]).then_some(()))
    })
    .unwrap();
}

#[test]
fn leader_changes_cause_no_duplicates() {
    let cluster = cluster(&[]);
    let node = &cluster.nodes[0];
    assert_eq!(create_topic(node, TOPIC, PARTITIONS, 3).unwrap().0, 0);
    let config = client::config_of(&cluster.nodes);
    let writer = Writer::start(config.clone(), TOPIC, PARTITIONS).unwrap();
    writer.wait_for_acks(300).unwrap();
    for round in 0..ROUNDS {
        rotate_leaders(node, round);
        writer.wait_for_acks(200).unwrap();
    }
    let mut ledger = Ledger::default();
    let acknowledged = writer.finish().unwrap();
    // librdkafka reports no offset for a batch that the success of a later one acknowledges.
    acknowledged.iter().filter(|(_, place)| place.1 >= 0).for_each(|&(value, place)| ledger.acknowledge(value, place));
    let records = read_all(&config, TOPIC, PARTITIONS).unwrap();
    ledger.read_all(records.iter().copied()).unwrap();
    assert_eq!(records.len(), acknowledged.len());
}

#[test]
fn an_election_and_a_reassignment_wait_a_limited_time_for_the_leader_to_drain() {
    // Below the minimum ISR nothing is committed, so a drain ends only if the successor suffices.
    let mut cluster = cluster(&["min.insync.replicas=3"]);
    cluster.node(3).terminate().unwrap();
    await_isr_size(&cluster.nodes, 2);
    let first = leader(cluster.node(1), 0);
    let second = 3 - first;
    for (old, replicas, least_ms) in [(first, vec![second, first, 3], 100), (second, vec![first], 1000)] {
        let node = &*cluster.node(old);
        produce_until(node, 1, ErrorCode::None);
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(replicas.clone()) }];
        let topics = vec![ReassignableTopic { name: support::TOPIC.into(), partitions }];
        let reassign = AlterPartitionReassignmentsRequest { timeout_ms: 15_000, topics, ..Default::default() };
        let elect = ElectLeadersRequest { election_type: 0, topic_partitions: None, timeout_ms: 15_000 };
        let started = Instant::now();
        wait_until("the new leader", || {
            send_request(node, &reassign, 0)?;
            send_request(node, &elect, 2)?;
            Ok((leader(node, 0) == replicas[0]).then_some(()))
        })
        .unwrap();
        assert!(started.elapsed() >= Duration::from_millis(least_ms), "broker {old} did not drain");
    }
    assert!(cluster.nodes.iter().any(|node| node.log().contains("did not catch up before the leadership")));
}
