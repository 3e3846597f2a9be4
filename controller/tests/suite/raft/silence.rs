//! Tests, on a paused clock, how soon the quorum acts on a node whose packets are dropped.

use std::time::Duration;

use goatq_controller::liveness::BrokerHeartbeat;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use goatq_metadata::silence::SilenceConfig;
use tokio::time::{sleep, timeout};

use crate::raft::{
    losses::{is_fenced, others, register_and_unfence},
    quorum::{NODES, Quorum, set},
};

pub(super) const DEFAULT: SilenceConfig =
    SilenceConfig { timeout: Duration::from_millis(1250), fences: true, elects: true };
const FAILOVER_TIME: Duration = Duration::from_millis(1600);

/// Starts three brokers with a replicated topic. Returns them with the active controller, which gets `leader_config`.
pub(super) async fn start(leader_config: Option<SilenceConfig>) -> (Quorum, u64) {
    let quorum = Quorum::start().await;
    let leader = quorum.leader().await;
    for node in NODES {
        register_and_unfence(&quorum, node).await;
        if let Some(config) = if node == leader { leader_config } else { Some(DEFAULT) } {
            tokio::spawn(quorum.node(node).detect_silence(config));
        }
    }
    let topics = vec![NewTopic { replication_factor: 3, ..NewTopic::named("t") }];
    let created = quorum.node(leader).submit(CreateTopics { topics, validate_only: false }).await.unwrap();
    assert!(created.topics[0].1.is_ok());
    sleep(Duration::from_millis(300)).await;
    (quorum, leader)
}

pub(super) fn fenced(quorum: &Quorum, observer: u64) -> Vec<u64> {
    NODES.into_iter().filter(|node| is_fenced(&quorum.node(observer), *node)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_is_fenced_in_any_role() {
    for is_leader in [false, true] {
        let (quorum, leader) = start(Some(DEFAULT)).await;
        let [follower, observer] = others(leader);
        let silent = if is_leader { leader } else { follower };
        quorum.network.isolated.lock().insert(silent);
        sleep(FAILOVER_TIME).await;
        assert_eq!(fenced(&quorum, observer), [silent]);
        assert!(quorum.node(silent).silent_nodes().is_empty(), "the isolated node accuses the others");
    }
}

#[tokio::test(start_paused = true)]
async fn gaps_under_a_second_change_nothing() {
    let (quorum, leader) = start(Some(DEFAULT)).await;
    let before = quorum.node(leader).status().last_index;
    for node in NODES {
        quorum.network.isolated.lock().insert(node);
        sleep(Duration::from_millis(950)).await;
        quorum.network.isolated.lock().clear();
        sleep(Duration::from_millis(400)).await;
    }
    assert_eq!(quorum.node(leader).status().last_index, before);
    assert!(quorum.node(leader).activity().late_nodes > 0);
}

#[tokio::test(start_paused = true)]
async fn queues_that_delay_every_packet_beyond_the_timeout_fence_no_node() {
    let (quorum, leader) = start(Some(DEFAULT)).await;
    for delay_ms in (1..=15).map(|step| step * 100).chain([1500; 10]) {
        *quorum.network.delay.lock() = Duration::from_millis(delay_ms);
        sleep(Duration::from_millis(200)).await;
        assert!(NODES.into_iter().all(|node| quorum.node(node).silent_nodes().is_empty()), "at {delay_ms} ms");
        assert!(fenced(&quorum, leader).is_empty(), "at {delay_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_opts_out_or_sends_no_beacons_keeps_its_timeouts() {
    for config in [None, Some(SilenceConfig { fences: false, elects: false, ..DEFAULT })] {
        let (quorum, leader) = start(config).await;
        let observer = others(leader)[0];
        let term = quorum.node(observer).status().term;
        quorum.network.isolated.lock().insert(leader);
        sleep(Duration::from_millis(2500)).await;
        assert_eq!(quorum.node(observer).status().term, term);
        assert_ne!(quorum.leader().await, leader);
        sleep(FAILOVER_TIME).await;
        assert!(fenced(&quorum, observer).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn requests_to_a_silent_leader_end_when_it_is_replaced() {
    let (quorum, leader) = start(Some(DEFAULT)).await;
    let follower = quorum.node(others(leader)[1]);
    quorum.network.isolated.lock().insert(leader);
    let (heartbeat, command) = tokio::join!(
        timeout(FAILOVER_TIME, follower.heartbeat(BrokerHeartbeat::default())),
        timeout(FAILOVER_TIME * 2, follower.submit(set(1)))
    );
    assert_eq!(heartbeat.unwrap().unwrap_err(), SubmitError::Unknown);
    assert_eq!(command.unwrap().unwrap_err(), SubmitError::Unknown);
}
