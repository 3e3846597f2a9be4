//! Tests dynamic voter changes.

use std::{collections::BTreeSet, time::Duration};

use goatq_controller::{
    raft::voters::VoterError,
    service::voters::{AddVoter, ForgetNode, RemoveVoter},
};

use crate::raft::{
    quorum::{NODES, Quorum, number},
    support::directory_id,
};

fn add(node: u64) -> AddVoter {
    AddVoter { cluster_id: None, id: number(node), directory_id: directory_id(number(node)) }
}

fn remove(node: u64) -> RemoveVoter {
    RemoveVoter { cluster_id: None, id: number(node), directory_id: directory_id(number(node)) }
}

/// Returns the voters and observers according to the leader.
async fn members(quorum: &Quorum) -> (Vec<i32>, Vec<i32>) {
    let status = quorum.node(quorum.leader().await).status();
    (status.voters.keys().copied().collect(), status.learners.keys().copied().collect())
}

#[tokio::test(start_paused = true)]
async fn voters_can_be_added_and_removed() {
    let mut quorum = Quorum::start().await;
    quorum.set(1).await;
    let controller = quorum.node(2);
    // A node that is not running cannot become a voter.
    let lagging = VoterError::Lagging { id: 4, directory: directory_id(4) };
    assert_eq!(controller.submit(add(4)).await, Ok(Err(lagging)));
    quorum.start_node(4).await;
    assert_eq!(controller.submit(add(4)).await, Ok(Ok(())));
    assert_eq!(members(&quorum).await, (vec![1, 2, 3, 4], vec![]));
    assert_eq!(controller.submit(add(4)).await, Ok(Err(VoterError::Duplicate(4))));
    let other = AddVoter { cluster_id: Some("another".into()), ..add(4) };
    assert!(matches!(controller.submit(other).await, Ok(Err(VoterError::Cluster { .. }))));

    // A removed leader transfers leadership and becomes an observer.
    let old = quorum.leader().await;
    assert_eq!(controller.submit(remove(old)).await, Ok(Ok(())));
    assert_ne!(quorum.leader().await, old);
    let (voters, learners) = members(&quorum).await;
    assert_eq!((voters.len(), learners), (3, vec![number(old)]));
    quorum.set(2).await;
    quorum.agree_on(2).await;
    let gone = VoterError::NotFound { id: number(old), directory: directory_id(number(old)) };
    assert_eq!(controller.submit(remove(old)).await, Ok(Err(gone)));
    assert_eq!(controller.submit(ForgetNode { id: number(old) }).await, Ok(Err(VoterError::InUse(number(old)))));

    // The observer must not become leader, even with two voters isolated.
    let leader = quorum.leader().await;
    let others: Vec<u64> = [1, 2, 3, 4].into_iter().filter(|node| ![old, leader].contains(node)).collect();
    quorum.network.isolated.lock().extend(&others);
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(quorum.node(old).status().leader.is_none_or(|id| id != number(old)), "an observer became leader");
    quorum.network.isolated.lock().clear();
    quorum.set(3).await;
    quorum.agree_on(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_voter_is_replaced_by_one_with_an_empty_disk() {
    let mut quorum = Quorum::start().await;
    quorum.set(1).await;
    let leader = quorum.leader().await;
    let victim = NODES.into_iter().find(|node| *node != leader).unwrap();
    quorum.crash(victim).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    let controller = quorum.node(leader);
    assert_eq!(controller.submit(ForgetNode { id: number(victim) }).await, Ok(Err(VoterError::InUse(number(victim)))));
    assert_eq!(controller.submit(remove(victim)).await, Ok(Ok(())));
    let alive = NODES.into_iter().filter(|node| *node != victim).map(number).collect();
    assert_eq!(members(&quorum).await, (alive, vec![]));
    assert_eq!(
        controller.submit(ForgetNode { id: number(victim) }).await,
        Ok(Err(VoterError::Unknown(number(victim))))
    );

    quorum.wipe(victim);
    quorum.start_with(victim, directory_id(99)).await;
    let again = AddVoter { directory_id: directory_id(99), ..add(victim) };
    assert_eq!(controller.submit(again).await, Ok(Ok(())));
    assert_eq!(members(&quorum).await.0.into_iter().collect::<BTreeSet<_>>(), NODES.map(number).into());
    quorum.set(2).await;
    quorum.agree_on(2).await;

    // All nodes restart with their original config.
    for node in NODES {
        quorum.crash(node).await;
    }
    for node in NODES {
        let directory = if node == victim { directory_id(99) } else { directory_id(number(node)) };
        quorum.start_with(node, directory).await;
    }
    quorum.set(3).await;
    quorum.agree_on(3).await;
}

#[tokio::test(start_paused = true)]
async fn voter_removed_while_isolated_rejoins_as_observer() {
    let mut quorum = Quorum::start().await;
    quorum.start_node(4).await;
    let leader = quorum.leader().await;
    let controller = quorum.node(leader);
    assert_eq!(controller.submit(add(4)).await, Ok(Ok(())));
    let victim = NODES.into_iter().find(|node| *node != leader).unwrap();
    quorum.network.isolated.lock().insert(victim);
    tokio::time::sleep(Duration::from_secs(5)).await;
    let leader = quorum.leader().await;
    assert_eq!(quorum.node(leader).submit(remove(victim)).await, Ok(Ok(())));
    let (voters, learners) = members(&quorum).await;
    assert_eq!((voters.contains(&number(victim)), learners), (false, vec![]));
    quorum.set(1).await;

    // The node still considers itself a voter, and the leader sends it nothing.
    quorum.network.isolated.lock().clear();
    quorum.agree_on(1).await;
    assert_eq!(members(&quorum).await.1, vec![number(victim)]);
    assert_eq!(quorum.node(leader).submit(add(victim)).await, Ok(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn voter_change_completes_after_leader_failure_at_any_point() {
    for delay_ms in 0..10 {
        let mut quorum = Quorum::start().await;
        quorum.start_node(4).await;
        quorum.set(1).await;
        quorum.agree_on(1).await;
        let leader = quorum.leader().await;
        let controller = quorum.node(leader);
        let pending = tokio::spawn(async move { controller.submit(add(4)).await });
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        quorum.network.isolated.lock().insert(leader);
        let completed = async {
            loop {
                match quorum.node(quorum.leader().await).submit(add(4)).await {
                    Ok(Ok(()) | Err(VoterError::Duplicate(4))) => return,
                    _ => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        };
        let completed = tokio::time::timeout(Duration::from_secs(60), completed).await;
        assert!(completed.is_ok(), "the change did not complete when the leader was isolated after {delay_ms} ms");
        assert_eq!(members(&quorum).await, (vec![1, 2, 3, 4], vec![]));
        pending.abort();
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_the_majority_needs_is_not_removed() {
    let mut quorum = Quorum::start().await;
    quorum.set(1).await;
    let leader = quorum.leader().await;
    let others: Vec<u64> = NODES.into_iter().filter(|node| *node != leader).collect();
    quorum.crash(others[0]).await;
    for needed in [others[1], leader] {
        assert_eq!(quorum.node(leader).submit(remove(needed)).await, Ok(Err(VoterError::InUse(number(needed)))));
    }
    for removable in others {
        assert_eq!(quorum.node(leader).submit(remove(removable)).await, Ok(Ok(())));
    }
    quorum.set(2).await;
}

#[tokio::test(start_paused = true)]
async fn an_observer_that_died_after_catching_up_gets_no_vote() {
    let mut quorum = Quorum::start().await;
    quorum.start_node(4).await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    quorum.crash(4).await;
    let lagging = VoterError::Lagging { id: 4, directory: directory_id(4) };
    assert_eq!(quorum.node(quorum.leader().await).submit(add(4)).await, Ok(Err(lagging)));
}

/// Either of two voters tells a damaged one that it has every committed entry.
#[tokio::test(start_paused = true)]
async fn one_of_two_voters_gains_no_majority_without_the_other() {
    let mut quorum = Quorum::of(2).await;
    quorum.start_node(4).await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    let leader = quorum.leader().await;
    let other = 3 - leader;
    let controller = quorum.node(leader);
    let before = controller.status();
    // It still responds to heartbeats.
    *quorum.network.deaf_to_entries.lock() = Some(other);
    let added = tokio::time::timeout(Duration::from_secs(10), controller.submit(add(4))).await;
    assert!(added.is_err(), "{added:?}");
    assert_eq!(controller.status().last_index, before.last_index + 1);
    assert_eq!(controller.status().committed_index, before.committed_index);

    *quorum.network.deaf_to_entries.lock() = None;
    quorum.set(2).await;
    quorum.agree_on(2).await;
    assert_eq!(members(&quorum).await, (vec![1, 2, 4], vec![]));
}
