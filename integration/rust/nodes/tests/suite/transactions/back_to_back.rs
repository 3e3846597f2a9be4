//! Producers start each transaction as soon as EndTxn returns, while the previous markers are still being written.

use std::net::SocketAddr;

use goatq_integration::cluster::{Cluster, create_topic, partition, send_request, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_protocol::message::FindCoordinatorRequest;

use super::producer::{GROUP, Producer, TOPIC, end_offsets};

const IDS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];
const TRANSACTIONS: i32 = 40;
const SETTINGS: [&str; 2] = ["transaction.state.log.num.partitions=3", "offsets.topic.num.partitions=3"];

fn coordinator(node: &Node, key_type: i8, key: &str) -> SocketAddr {
    let request = FindCoordinatorRequest { key: key.into(), key_type, ..FindCoordinatorRequest::default() };
    let found = wait_until("there is a coordinator", || {
        Ok(Some(send_request(node, &request, 3)?).filter(|found| found.error_code == 0))
    });
    SocketAddr::new(node.address().ip(), found.unwrap().port.try_into().unwrap())
}

/// Commits one record and one offset per transaction; each of the two comes first in turn.
fn commit_all(mut producer: Producer, bumps: bool, leader: SocketAddr, group_coordinator: SocketAddr) {
    assert_eq!(producer.init(false), "NONE, epoch 0");
    let (produce_version, version) = if bumps { (12, 5) } else { (9, 3) };
    for number in 0..TRANSACTIONS {
        if !bumps {
            assert_eq!([producer.add(version, &[0]), producer.add_offsets(version)], ["NONE"; 2]);
        }
        let at = |address| Producer { address, ..producer.clone() };
        let record = || at(leader).produce(produce_version, 0, if bumps { 0 } else { number }, true);
        let offset = || at(group_coordinator).commit_offset(version, -1, number.into());
        let errors = if number % 2 == 0 { [record(), offset()] } else { [offset(), record()] };
        assert_eq!(errors, ["NONE"; 2], "transaction {number} of {}", producer.id);
        let ended = producer.end(version, true);
        assert!(ended.starts_with("NONE"), "{ended}");
    }
}

fn every_transaction_commits(count: u8) {
    let mut cluster = Cluster::start_with(count.into(), &SETTINGS).unwrap();
    let node = &cluster.nodes[0];
    wait_for_brokers(node, count.into()).unwrap();
    assert_eq!(create_topic(node, TOPIC, 1, count.into()).unwrap().0, 0);
    let group_coordinator = coordinator(node, 0, GROUP);
    let producers = IDS.map(|id| Producer::new(coordinator(node, 1, id), id));
    let leader_id = wait_until("the partition exists", || partition(node, TOPIC, 0)).unwrap().leader_id;
    for node in &cluster.nodes {
        wait_until("every node knows the topic", || partition(node, TOPIC, 0)).unwrap();
    }
    let leader = cluster.node(leader_id).address();
    let ends_at = |offset: usize| {
        let expected = format!("{offset} of {offset}");
        wait_until(&format!("the partition ends at {expected}"), || {
            Ok((end_offsets(leader, 0) == expected).then_some(()))
        })
        .unwrap();
    };
    ends_at(0);
    std::thread::scope(|scope| {
        for (index, producer) in producers.into_iter().enumerate() {
            scope.spawn(move || commit_all(producer, index > 0, leader, group_coordinator));
        }
    });
    // One record and one marker per transaction.
    ends_at(2 * IDS.len() * usize::try_from(TRANSACTIONS).unwrap());
}

#[test]
fn every_transaction_commits_on_one_node() {
    every_transaction_commits(1);
}

#[test]
fn every_transaction_commits_on_three_nodes() {
    every_transaction_commits(3);
}
