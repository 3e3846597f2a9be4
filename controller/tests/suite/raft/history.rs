//! Wiped and restored disks never start a second history that overwrites the first.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::raft::{
    quorum::{NODES, Quorum, number},
    support::directory_id,
};

/// Simulated time in which any election would have finished.
const SETTLE: Duration = Duration::from_secs(30);

async fn quorum_with_a_value() -> Quorum {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    quorum
}

async fn replace_disk(quorum: &mut Quorum, node: u64) {
    quorum.wipe(node);
    quorum.start_with(node, directory_id(90 + number(node))).await;
}

#[tokio::test(start_paused = true)]
async fn each_voter_in_turn_regains_its_vote_with_a_new_disk() {
    let mut quorum = quorum_with_a_value().await;
    for node in NODES {
        quorum.crash(node).await;
        replace_disk(&mut quorum, node).await;
        sleep(SETTLE).await;
        let voters = quorum.node(quorum.leader().await).status().voters;
        assert_eq!(voters.len(), 3);
        assert_eq!(voters[&number(node)].directory_id, directory_id(90 + number(node)));
        timeout(SETTLE, quorum.agree_on(1)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn two_empty_voters_form_no_cluster_whether_or_not_the_third_runs() {
    let mut quorum = quorum_with_a_value().await;
    for node in NODES {
        quorum.crash(node).await;
    }
    // No request of the old quorum may reach the empty voters.
    sleep(SETTLE).await;
    replace_disk(&mut quorum, 2).await;
    replace_disk(&mut quorum, 3).await;
    sleep(SETTLE).await;
    let problem = quorum.node(2).quorum_problem().unwrap();
    assert!(problem.contains("voter 1 has not responded"), "{problem}");
    quorum.start_node(1).await;
    sleep(SETTLE).await;
    for node in NODES {
        let advice = if node == 1 { "goatq cluster doctor" } else { "goatq cluster recover" };
        assert!(quorum.node(node).quorum_problem().unwrap().contains(advice));
        assert_eq!(quorum.node(node).status().last_index < 0, node != 1);
    }
}

/// Stops all nodes at value 5, and restores the disks of nodes 2 and 3 as they were at value 1.
async fn quorum_with_two_restored_disks() -> Quorum {
    let mut quorum = quorum_with_a_value().await;
    let copies = [2, 3].map(|node| (node, quorum.copy_disk(node)));
    for value in 2..=5 {
        quorum.set(value).await;
    }
    // An election syncs the commit index, which a power cut could otherwise lose.
    for _ in 0..2 {
        timeout(SETTLE, quorum.agree_on(5)).await.unwrap();
        quorum.node(quorum.leader().await).resign(SETTLE).await;
        sleep(SETTLE).await;
    }
    for node in NODES {
        quorum.crash(node).await;
    }
    copies.into_iter().for_each(|(node, copy)| quorum.set_disk(node, copy));
    quorum
}

#[tokio::test(start_paused = true)]
async fn restored_voters_elect_the_reachable_voter_with_the_newer_log() {
    let mut quorum = quorum_with_two_restored_disks().await;
    for node in NODES {
        quorum.start_node(node).await;
    }
    timeout(SETTLE, quorum.agree_on(5)).await.unwrap();
    assert_eq!(quorum.leader().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_returns_to_another_history_stops_and_keeps_its_log() {
    let mut quorum = quorum_with_two_restored_disks().await;
    quorum.start_node(2).await;
    quorum.start_node(3).await;
    for value in 100..110 {
        quorum.set(value).await;
    }
    quorum.start_node(1).await;
    let before = quorum.node(1).image();
    let error = timeout(SETTLE, quorum.node(1).joined()).await.unwrap().unwrap_err();
    assert!(error.to_string().contains("has diverged"), "{error}");
    sleep(SETTLE).await;
    assert_eq!(quorum.node(1).image(), before);
    timeout(SETTLE, quorum.set(200)).await.unwrap();
}
