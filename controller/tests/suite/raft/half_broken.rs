//! Tests, on a paused clock, that a node with a lasting fault gives up its jobs and takes no other node with it.

use std::time::Duration;

use goatq_controller::service::BrokerReport;
use goatq_metadata::decide::topics::{CreateTopics, NewTopic};
use tokio::time::{sleep, timeout};

use crate::raft::{
    losses::{heartbeat_of, others},
    quorum::{NODES, Quorum, number, set},
    silence::{self, DEFAULT, fenced},
};

/// Starts three brokers that send heartbeats. Returns them with the active controller, which gets `sends_beacons`.
async fn start(sends_beacons: bool) -> (Quorum, u64) {
    let (quorum, leader) = silence::start(sends_beacons.then_some(DEFAULT)).await;
    for node in NODES {
        let controller = quorum.node(node);
        tokio::spawn(async move {
            let mut requests = controller.heartbeats_wanted();
            loop {
                let is_sent = controller.heartbeat(heartbeat_of(&controller, node)).await.is_ok();
                timeout(Duration::from_millis(if is_sent { 2_000 } else { 250 }), requests.changed()).await.ok();
            }
        });
    }
    sleep(Duration::from_secs(5)).await;
    (quorum, leader)
}

/// Asserts that neither the controller nor the metadata changes for three sessions.
async fn assert_settled(quorum: &Quorum, observer: u64) {
    let state = || (quorum.node(observer).status().term, quorum.node(observer).image().applied_index);
    let before = state();
    sleep(Duration::from_secs(27)).await;
    assert_eq!(state(), before);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_one_blocked_direction_is_fenced_alone_and_named_until_it_is_well() {
    for (is_leader, is_inbound) in [(true, true), (true, false), (false, true), (false, false)] {
        let (quorum, leader) = start(true).await;
        let sick = if is_leader { leader } else { others(leader)[0] };
        let healthy = others(sick);
        quorum.network.blocked.lock().extend(healthy.map(|node| if is_inbound { (node, sick) } else { (sick, node) }));
        sleep(Duration::from_secs(8)).await;
        assert_eq!(fenced(&quorum, healthy[0]), [sick], "{is_leader} {is_inbound}");
        assert!(quorum.node(sick).fenced_at().is_some());
        assert_settled(&quorum, healthy[0]).await;
        for node in NODES {
            let problems = quorum.node(node).problems();
            assert!(matches!(&problems[..], [only] if only.starts_with(&format!("node {sick} "))), "{problems:?}");
            assert!(!problems[0].contains("recover"));
        }
        quorum.node(quorum.node(healthy[0]).status().leader.unwrap().try_into().unwrap()).submit(set(1)).await.unwrap();

        quorum.network.blocked.lock().clear();
        sleep(Duration::from_secs(15)).await;
        assert!(fenced(&quorum, sick).is_empty() && quorum.node(sick).fenced_at().is_none());
        assert!(NODES.into_iter().all(|node| quorum.node(node).problems().is_empty()));
    }
}

#[tokio::test(start_paused = true)]
async fn one_broken_link_moves_the_controller_to_the_third_voter() {
    for is_inbound in [true, false] {
        let (quorum, leader) = start(true).await;
        let [other, third] = others(leader);
        quorum.network.blocked.lock().insert(if is_inbound { (other, leader) } else { (leader, other) });
        sleep(Duration::from_secs(10)).await;
        assert_eq!(quorum.node(other).status().leader, Some(number(third)));
        assert!(fenced(&quorum, third).is_empty());
        assert_settled(&quorum, third).await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_beacons_an_unreachable_controller_still_fences_no_majority() {
    let (quorum, leader) = start(false).await;
    quorum.network.blocked.lock().extend(others(leader).map(|node| (node, leader)));
    assert_settled(&quorum, leader).await;
}

#[tokio::test(start_paused = true)]
async fn without_beacons_a_broker_that_gets_no_metadata_is_fenced_once() {
    let (quorum, leader) = start(false).await;
    let sick = others(leader)[0];
    quorum.network.blocked.lock().extend(others(sick).map(|node| (node, sick)));
    sleep(Duration::from_secs(10)).await;
    assert_eq!(fenced(&quorum, leader), [sick]);
    assert_settled(&quorum, leader).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_whose_own_connections_are_refused_starts_no_election() {
    let (quorum, leader) = start(true).await;
    let (sick, term) = (others(leader)[0], quorum.node(leader).status().term);
    quorum.network.blocked.lock().insert((sick, leader));
    for _ in 0..100 {
        quorum.network.refuse(sick, leader);
        sleep(Duration::from_millis(40)).await;
    }
    assert_eq!(quorum.node(leader).status().term, term);
}

#[tokio::test(start_paused = true)]
async fn voters_that_are_300_ms_apart_keep_their_controller_and_can_replace_it() {
    let (mut quorum, leader) = start(true).await;
    *quorum.network.delay.lock() = Duration::from_millis(150);
    assert_settled(&quorum, leader).await;
    for node in NODES {
        quorum.node(node).submit(set(1)).await.unwrap();
    }
    quorum.crash(leader).await;
    timeout(Duration::from_secs(5), quorum.set(2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn new_partitions_avoid_full_brokers_while_another_has_room() {
    let (quorum, leader) = start(true).await;
    let controller = quorum.node(leader);
    for (name, full, expected) in [("one", &[2][..], &[1, 3][..]), ("all", &[1, 3], &[1, 2, 3])] {
        for id in full {
            controller.report(BrokerReport { id: *id, free_bytes: 0, ..BrokerReport::default() }).await.unwrap();
        }
        let topics = vec![NewTopic { partitions: 6, replication_factor: 1, ..NewTopic::named(name) }];
        controller.submit(CreateTopics { topics, validate_only: false }).await.unwrap();
        let image = controller.image();
        let leaders = image.topics.by_name(name).unwrap().partitions.iter().map(|partition| partition.leader);
        assert_eq!(Vec::from_iter(leaders.collect::<std::collections::BTreeSet<_>>()), expected);
        assert!(fenced(&quorum, leader).is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_one_way_cut_that_heals_link_by_link_fences_no_broker() {
    let (quorum, leader) = start(false).await;
    let before = quorum.node(leader).image().applied_index;
    quorum.network.blocked.lock().extend(others(leader).map(|node| (node, leader)));
    sleep(Duration::from_secs(20)).await;
    for node in others(leader) {
        quorum.network.blocked.lock().remove(&(node, leader));
        quorum.node(node).heartbeat(heartbeat_of(&quorum.node(node), node)).await.unwrap().unwrap();
        sleep(Duration::from_secs(2)).await;
    }
    assert_eq!(quorum.node(leader).image().applied_index, before);
}
