//! Tests disconnect handling: dead nodes are replaced quickly, and live ones keep their roles.

use std::time::Duration;

use goatq_controller::{Controller, liveness::BrokerHeartbeat};
use goatq_metadata::{
    decide::{
        brokers::RegisterBroker,
        topics::{CreateTopics, NewTopic},
    },
    feature::SupportedFeatures,
};
use goatq_protocol::Uuid;
use tokio::time::Instant;

use crate::raft::quorum::{NODES, Quorum, number};

/// Shorter than both the election timeout and the session timeout.
const DETECTION_LIMIT: Duration = Duration::from_millis(700);

pub(super) fn others(node: u64) -> [u64; 2] {
    let others: Vec<_> = NODES.into_iter().filter(|other| *other != node).collect();
    [others[0], others[1]]
}

pub(super) fn is_fenced(controller: &Controller, broker: u64) -> bool {
    controller.image().brokers.get(number(broker)).unwrap().fenced
}

pub(super) fn heartbeat_of(controller: &Controller, broker: u64) -> BrokerHeartbeat {
    let id = number(broker);
    let epoch = controller.image().brokers.get(id).unwrap().epoch;
    BrokerHeartbeat { id, epoch, ready: true, want_shut_down: false, applied: 0, ..Default::default() }
}

async fn beat(controller: &Controller, broker: u64) {
    controller.heartbeat(heartbeat_of(controller, broker)).await.unwrap().unwrap();
}

/// Registers and unfences a node's broker.
pub(super) async fn register_and_unfence(quorum: &Quorum, node: u64) {
    let controller = quorum.node(node);
    let command = RegisterBroker {
        id: number(node),
        cluster_id: None,
        incarnation: Uuid::from_u128(u128::from(node)),
        replaces: None,
        endpoints: Vec::new(),
        rack: None,
        features: SupportedFeatures::current()
            .iter()
            .map(|(name, range)| (name.clone(), (range.min, range.max)))
            .collect(),
        log_dirs: vec![Uuid::from_u128(900 + u128::from(node))],
        before: Vec::new(),
        losses: Vec::new(),
        fenced: true,
    };
    controller.submit(command).await.unwrap().unwrap();
    beat(&controller, node).await;
    assert!(!is_fenced(&controller, node));
}

/// Asserts that a node sees the broker fenced within [`DETECTION_LIMIT`].
async fn assert_fenced_quickly(observer: &Controller, broker: u64) {
    let start = Instant::now();
    while !is_fenced(observer, broker) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(start.elapsed() < DETECTION_LIMIT, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn crashed_broker_is_fenced_quickly() {
    let mut quorum = Quorum::start().await;
    let leader = quorum.leader().await;
    let [victim, other] = others(leader);
    register_and_unfence(&quorum, victim).await;
    register_and_unfence(&quorum, other).await;
    quorum.crash(victim).await;
    quorum.network.disconnect(victim);
    assert_fenced_quickly(&quorum.node(other), victim).await;
    assert!(!is_fenced(&quorum.node(other), other));
}

#[tokio::test(start_paused = true)]
async fn live_broker_is_probed_and_stays_unfenced() {
    let quorum = Quorum::start().await;
    let leader = quorum.leader().await;
    let [node, other] = others(leader);
    register_and_unfence(&quorum, node).await;
    let controller = quorum.node(node);
    let mut requests = controller.heartbeats_wanted();
    let beats = tokio::spawn(async move {
        while requests.changed().await.is_ok() {
            beat(&controller, node).await;
        }
    });
    for _ in 0..5 {
        quorum.network.disconnect(node);
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert!(!is_fenced(&quorum.node(other), node));
    }
    beats.abort();
    assert_eq!(quorum.leader().await, leader);
}

#[tokio::test(start_paused = true)]
async fn crashed_leader_is_replaced_and_fenced_quickly() {
    let mut quorum = Quorum::start().await;
    let old = quorum.leader().await;
    let [node, _] = others(old);
    register_and_unfence(&quorum, old).await;
    register_and_unfence(&quorum, node).await;
    quorum.crash(old).await;
    quorum.network.disconnect(old);
    let survivor = quorum.node(node);
    assert_fenced_quickly(&survivor, old).await;
    assert!(!is_fenced(&survivor, node));
    assert_ne!(quorum.leader().await, old);
}

#[tokio::test(start_paused = true)]
async fn live_leader_survives_disconnects() {
    let quorum = Quorum::start().await;
    let leader = quorum.leader().await;
    let term = quorum.node(leader).status().term;
    for _ in 0..5 {
        quorum.network.disconnect(leader);
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    assert_eq!(quorum.node(others(leader)[0]).status().term, term);
}

#[tokio::test(start_paused = true)]
async fn a_paused_broker_keeps_its_session_and_delays_no_failover() {
    let mut quorum = Quorum::of(5).await;
    let leader = quorum.leader().await;
    let [crashed, paused] = [leader % 5 + 1, (leader + 1) % 5 + 1];
    register_and_unfence(&quorum, crashed).await;
    register_and_unfence(&quorum, paused).await;
    let topics = vec![NewTopic { replication_factor: 2, ..NewTopic::named("t") }];
    let created = quorum.node(leader).submit(CreateTopics { topics, validate_only: false }).await.unwrap();
    assert!(created.topics[0].1.is_ok());
    quorum.network.isolated.lock().insert(paused);
    tokio::time::sleep(Duration::from_secs(3)).await;
    quorum.crash(crashed).await;
    quorum.network.disconnect(crashed);
    assert_fenced_quickly(&quorum.node(leader), crashed).await;
    assert!(!is_fenced(&quorum.node(leader), paused));
}
