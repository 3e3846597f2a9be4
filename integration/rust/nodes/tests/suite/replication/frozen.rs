//! Nodes are frozen with SIGSTOP, which closes no connection.

use goatq_integration::client;
use goatq_integration::cluster::{Cluster, create_topic, quorum, wait_for_brokers, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_integration::workload::Writer;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::ProduceResponse;
use rustix::process::Signal;

use crate::replication::min_insync::{one_record, produce_until};
use crate::replication::support::{PARTITIONS, TOPIC, await_isr_size, cluster, finish, leader, metric};

fn controller(node: &Node) -> i32 {
    wait_until("an active controller", || Ok(Some(quorum(node)?.leader_id).filter(|id| *id > 0))).unwrap()
}

fn logs(cluster: &Cluster) -> String {
    cluster.nodes.iter().map(Node::log).collect()
}

/// Waits until each node has sent so many quorum requests that some are beacons with its current epoch and term.
fn await_beacons(cluster: &Cluster) {
    let requests = |node| metric(node, "kafka_server_raftchannelmetrics_request_total");
    let before: Vec<_> = cluster.nodes.iter().map(requests).collect();
    wait_until("beacons", || {
        Ok(cluster.nodes.iter().zip(&before).all(|(node, sent)| requests(node) > sent + 6).then_some(()))
    })
    .unwrap();
}

#[test]
fn writes_resume_without_a_frozen_controller_leader_or_follower() {
    // No other timeout can shrink an ISR within this test.
    let mut cluster = cluster(&[
        "node.silence.timeout.ms=1250",
        "broker.session.timeout.ms=600000",
        "replica.lag.time.max.ms=600000",
    ]);
    let mut config = client::config_of(&cluster.nodes);
    config.set("socket.timeout.ms", "2000").set("topic.metadata.refresh.interval.ms", "500");
    let writer = Writer::start(config, TOPIC, PARTITIONS).unwrap();
    for is_controller in [true, false] {
        await_isr_size(&cluster.nodes, 3);
        await_beacons(&cluster);
        let active = controller(&cluster.nodes[0]);
        let frozen = if is_controller { active } else { active % 3 + 1 };
        cluster.node(frozen).signal(Signal::STOP).unwrap();
        let survivor = &*cluster.node(frozen % 3 + 1);
        await_isr_size(std::slice::from_ref(survivor), 2);
        assert!((0..PARTITIONS).all(|index| leader(survivor, index) != frozen));
        assert!(metric(survivor, "goatq_quorum_silent_nodes_total") > 0);
        writer.wait_for_acks(600).unwrap();
        cluster.node(frozen).signal(Signal::CONT).unwrap();
    }
    finish(cluster, writer);
}

/// Freezes a broker that is not the active controller, and checks that it is fenced only when its session expires.
fn assert_keeps_its_session(mut cluster: Cluster) {
    await_beacons(&cluster);
    let active = controller(&cluster.nodes[0]);
    cluster.node(active % 3 + 1).signal(Signal::STOP).unwrap();
    wait_for_brokers(cluster.node(active), 2).unwrap();
    let logs = logs(&cluster);
    assert!(logs.contains("its heartbeat session expired") && !logs.contains("it was silent"), "{logs}");
}

const SESSION: [&str; 2] = ["broker.session.timeout.ms=3000", "broker.heartbeat.interval.ms=500"];

#[test]
fn an_explicit_session_timeout_keeps_its_meaning() {
    assert_keeps_its_session(cluster(&SESSION));
}

#[test]
fn the_only_replica_keeps_its_session() {
    let cluster = Cluster::start_with(3, &[SESSION[0], SESSION[1], "node.silence.timeout.ms=1250"]).unwrap();
    cluster.nodes.iter().for_each(|node| wait_for_brokers(node, 3).unwrap());
    assert_eq!(create_topic(&cluster.nodes[0], TOPIC, PARTITIONS, 1).unwrap().0, 0);
    assert_keeps_its_session(cluster);
}

#[test]
fn a_controller_that_was_frozen_fences_no_broker() {
    let mut cluster =
        Cluster::start_with(1, &["broker.session.timeout.ms=4000", "node.silence.timeout.ms=1250"]).unwrap();
    cluster.nodes.push(cluster.start_controller(2, &[SESSION[1], "node.silence.timeout.ms=1250"]).unwrap());
    let (voter, broker) = (&cluster.nodes[0], &cluster.nodes[1]);
    wait_for_brokers(voter, 2).unwrap();
    assert_eq!(create_topic(voter, TOPIC, PARTITIONS, 2).unwrap().0, 0);
    await_beacons(&cluster);
    voter.signal(Signal::STOP).unwrap();
    // The length of the freeze: it outlasts both timeouts.
    std::thread::sleep(std::time::Duration::from_millis(4500));
    voter.signal(Signal::CONT).unwrap();
    await_beacons(&cluster);
    wait_for_brokers(broker, 2).unwrap();
    assert!(!voter.log().contains("fencing broker"), "{}", voter.log());
}

#[test]
fn a_leader_that_was_replaced_during_a_pause_acknowledges_nothing() {
    let mut cluster = cluster(&["node.silence.timeout.ms=1250"]);
    await_beacons(&cluster);
    let frozen = leader(&cluster.nodes[0], 0);
    produce_until(cluster.node(frozen), 1, ErrorCode::None);
    let mut producer = Peer::connect(cluster.node(frozen).address()).unwrap();
    cluster.node(frozen).signal(Signal::STOP).unwrap();
    await_isr_size(std::slice::from_ref(cluster.node(frozen % 3 + 1)), 2);
    producer.send(1, &one_record(1).unwrap(), 9).unwrap();
    cluster.node(frozen).signal(Signal::CONT).unwrap();
    // It may also close the connection.
    let response: Option<ProduceResponse> = producer.read_response(1, 9).unwrap();
    assert!(response.is_none_or(|response| response.responses[0].partition_responses[0].error_code != 0));
    wait_until("the pause is logged", || Ok(cluster.node(frozen).log().contains("was paused").then_some(()))).unwrap();
}

#[test]
fn two_nodes_serve_after_a_power_failure_of_all_three() {
    let mut cluster = cluster(&["min.insync.replicas=1"]);
    cluster.nodes.iter().for_each(|node| node.signal(Signal::STOP).unwrap());
    let returning = &mut cluster.nodes[..2];
    returning.iter_mut().for_each(|node| node.kill().unwrap());
    returning.iter_mut().for_each(|node| node.restart().unwrap());
    await_isr_size(returning, 2);
    let id = wait_until("a leader that runs", || Ok(Some(leader(&returning[0], 0)).filter(|id| *id != 3))).unwrap();
    produce_until(cluster.node(id), -1, ErrorCode::None);
}
