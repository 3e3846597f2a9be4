//! Tests requests forwarded to the leader (commands, heartbeats, quorum status) and quorum admission.

use std::{collections::BTreeSet, time::Duration};

use goatq_controller::{
    Controller,
    liveness::{BrokerHeartbeat, HeartbeatOutcome},
    service::{ClusterConfig, QuorumNode},
};
use goatq_metadata::SubmitError;
use goatq_metadata::{
    decide::{
        brokers::{IncarnationHistory, RegisterBroker},
        topics::{CreateTopics, NewTopic},
    },
    image::{ConfigResource, PartitionImage},
};
use goatq_protocol::Uuid;
use goatq_storage::io::sim::SimDisk;

use crate::raft::{
    quorum::{NODES, Quorum, number, set},
    support::{directory_id, single, start_alone},
};

async fn follower(quorum: &Quorum) -> Controller {
    let leader = quorum.leader().await;
    quorum.node(NODES.into_iter().find(|node| *node != leader).unwrap())
}

#[tokio::test(start_paused = true)]
async fn forwarded_command_is_visible_on_the_submitting_node() {
    let quorum = Quorum::start().await;
    let follower = follower(&quorum).await;
    let topics = vec![NewTopic::named("t")];
    let refused = follower.submit(CreateTopics { topics: topics.clone(), validate_only: false }).await.unwrap();
    assert!(refused.topics[0].1.is_err(), "there is no broker yet");
    follower.submit(register(7)).await.unwrap().unwrap();
    beat(&follower, 7, false).await;
    let created = follower.submit(CreateTopics { topics, validate_only: false }).await.unwrap();
    let id = created.topics[0].1.as_ref().unwrap().id;
    assert_eq!(follower.image().topics.by_name("t").unwrap().id, id);
}

#[tokio::test(start_paused = true)]
async fn a_command_waits_for_the_next_leader() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let old = quorum.leader().await;
    quorum.network.isolated.lock().insert(old);
    let other = quorum.node(NODES.into_iter().find(|node| *node != old).unwrap());
    let mut lost = 0;
    loop {
        match other.submit(set(2)).await {
            Ok(_) => break,
            // The request was sent to the old leader, so its outcome is unknown.
            Err(SubmitError::Unknown | SubmitError::NotLeader { .. }) if lost < 10 => lost += 1,
            Err(error) => panic!("{error}"),
        }
    }
    quorum.network.isolated.lock().clear();
    quorum.agree_on(2).await;
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_rejects_nothing() {
    let quorum = Quorum::start().await;
    let id = quorum.leader().await;
    let (leader, create) = (quorum.node(id), CreateTopics { topics: vec![NewTopic::named("t")], validate_only: false });
    assert!(leader.submit_here(create.clone()).await.unwrap().topics[0].1.is_err(), "there is no broker");
    quorum.network.isolated.lock().insert(id);
    assert!(matches!(leader.submit_here(create).await, Err(SubmitError::NotLeader { .. })));
}

#[tokio::test(start_paused = true)]
async fn observer_replicates_metadata_and_is_described() {
    let mut quorum = Quorum::start().await;
    quorum.set(1).await;
    quorum.start_node(4).await;
    quorum.agree_on(1).await;
    let fourth = quorum.node(4);
    fourth.submit(set(2)).await.unwrap();
    quorum.agree_on(2).await;
    let status = loop {
        let status = fourth.describe().await.unwrap();
        if status.replicated.get(&4).is_some_and(|index| *index == status.last_index) {
            break status;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(status.leader, Some(number(quorum.leader().await)));
    assert_eq!(status.voters.keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(status.learners[&4].directory_id, directory_id(4));
    assert!(status.heard_ms.contains_key(&4));
    // An observer may restart with an empty disk and replicates everything again.
    quorum.crash(4).await;
    quorum.wipe(4);
    quorum.set(3).await;
    quorum.start_with(4, directory_id(44)).await;
    quorum.agree_on(3).await;
    let status = quorum.node(4).describe().await.unwrap();
    assert_eq!(status.learners[&4].directory_id, directory_id(44));
    quorum.set(4).await;
    quorum.agree_on(4).await;
}

#[tokio::test(start_paused = true)]
async fn observer_may_restart_from_an_older_disk_copy() {
    let mut quorum = Quorum::start().await;
    quorum.start_node(4).await;
    quorum.set(1).await;
    quorum.agree_on(1).await;
    let copy = quorum.copy_disk(4);
    quorum.set(2).await;
    quorum.agree_on(2).await;
    quorum.crash(4).await;
    quorum.set_disk(4, copy);
    quorum.start_node(4).await;
    quorum.agree_on(2).await;
    quorum.set(3).await;
    quorum.agree_on(3).await;
}

#[tokio::test(start_paused = true)]
async fn a_quorum_does_not_change_by_configuration() {
    let disk = SimDisk::new(1);
    let alone = ClusterConfig { cluster_id: Some("three-three-three-thre".into()), ..single(1) };
    start_alone(&disk, alone.clone()).await.unwrap().shutdown().await;
    let voters = NODES.map(|node| (number(node), QuorumNode::default())).into();
    let config = ClusterConfig { voters, ..alone };
    let error = start_alone(&disk, config).await.unwrap_err();
    assert!(error.to_string().contains("the voters of the metadata log are nodes {1}, but nodes {1, 2, 3}"), "{error}");
}

fn register(id: i32) -> RegisterBroker {
    RegisterBroker {
        id,
        cluster_id: None,
        incarnation: Uuid::from_u128(500 + u128::from(id.unsigned_abs())),
        replaces: None,
        endpoints: Vec::new(),
        rack: None,
        features: goatq_metadata::feature::SupportedFeatures::current()
            .iter()
            .map(|(name, range)| (name.clone(), (range.min, range.max)))
            .collect(),
        log_dirs: vec![Uuid::from_u128(900 + u128::from(id.unsigned_abs()))],
        before: Vec::new(),
        losses: Vec::new(),
        fenced: true,
    }
}

async fn beat(controller: &Controller, id: i32, want_shut_down: bool) -> HeartbeatOutcome {
    let epoch = controller.image().brokers.get(id).unwrap().epoch;
    let beat = BrokerHeartbeat { id, epoch, ready: true, want_shut_down, applied: i64::MAX, ..Default::default() };
    controller.heartbeat(beat).await.unwrap().unwrap()
}

fn partitions(controller: &Controller) -> Vec<PartitionImage> {
    let image = controller.image();
    image.topics.by_name("t").unwrap().partitions.iter().map(|partition| PartitionImage::clone(partition)).collect()
}

#[tokio::test(start_paused = true)]
async fn brokers_stay_unfenced_while_they_send_heartbeats() {
    let quorum = Quorum::start().await;
    let follower = follower(&quorum).await;
    for broker in [7, 8] {
        follower.submit(register(broker)).await.unwrap().unwrap();
        assert!(follower.image().brokers.get(broker).unwrap().fenced);
        assert!(!beat(&follower, broker, false).await.fenced);
    }
    let topic = NewTopic { partitions: 6, ..NewTopic::named("t") };
    follower.submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    let leaders: BTreeSet<_> = partitions(&follower).iter().map(|partition| partition.leader).collect();
    assert_eq!(leaders, BTreeSet::from([7, 8]));

    // Broker 8 stops sending heartbeats.
    let old = quorum.leader().await;
    while !follower.image().brokers.get(8).unwrap().fenced {
        assert!(!beat(&follower, 7, false).await.fenced);
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert!(
        partitions(&follower)
            .iter()
            .all(|partition| partition.leader == if partition.replicas == [8] { -1 } else { 7 })
    );
    assert!(!beat(&follower, 8, false).await.fenced);
    assert!(partitions(&follower).iter().all(|partition| partition.leader == partition.replicas[0]));
    assert_eq!(quorum.leader().await, old);

    // Broker 7 may shut down once broker 8 has seen the handover.
    assert!(!beat(&follower, 7, true).await.may_shut_down);
    beat(&follower, 8, false).await;
    assert!(beat(&follower, 7, true).await.may_shut_down);
    assert!(partitions(&follower).iter().all(|partition| partition.leader != 7));
    assert!(follower.image().brokers.get(7).unwrap().fenced);
    let stale =
        BrokerHeartbeat { id: 8, epoch: 0, ready: true, want_shut_down: false, applied: 0, ..Default::default() };
    assert!(follower.heartbeat(stale).await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn resigning_leader_transfers_leadership() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let old = quorum.leader().await;
    let term = quorum.node(old).status().term;
    // The leader transfers only to followers that have responded to it.
    while quorum.node(old).status().heard_ms.len() < 2 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    quorum.node(old).resign(Duration::from_secs(5)).await;
    let status = quorum.node(old).status();
    assert!(status.leader.is_some_and(|leader| leader != number(old)), "{status:?}");
    assert_eq!(status.term, term + 1);
    quorum.set(2).await;
    quorum.agree_on(2).await;
}

#[tokio::test(start_paused = true)]
async fn commands_behind_an_entry_that_cannot_commit_never_take_effect() {
    let quorum = Quorum::start().await;
    quorum.set(1).await;
    let leader = quorum.node(quorum.leader().await);
    quorum.network.isolated.lock().extend(NODES);
    for value in [2, 3] {
        assert!(tokio::time::timeout(Duration::from_millis(100), leader.submit(set(value))).await.is_err());
    }
    let failed = tokio::time::timeout(Duration::from_secs(5), leader.submit_here(set(4))).await;
    assert!(matches!(failed, Ok(Err(SubmitError::NotLeader { .. }))), "{failed:?}");
    quorum.network.isolated.lock().clear();
    tokio::time::sleep(Duration::from_secs(20)).await;
    let image = leader.image();
    assert!(matches!(image.configs.value(&ConfigResource::all_brokers(), "k"), Some("1" | "2")));
}

#[tokio::test(start_paused = true)]
async fn any_of_the_brokers_that_failed_together_may_lead() {
    for returning in [7, 8, 9] {
        let mut quorum = Quorum::start().await;
        let leader = quorum.node(quorum.leader().await);
        for id in [7, 8, 9] {
            quorum.start_node(id).await;
            leader.submit(register(number(id))).await.unwrap().unwrap();
            // Their sessions end at different times.
            tokio::time::sleep(Duration::from_secs(1)).await;
            assert!(!beat(&leader, number(id), false).await.fenced);
        }
        let topic = NewTopic { replication_factor: 3, ..NewTopic::named("t") };
        leader.submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
        quorum.network.isolated.lock().extend([7, 8, 9]);
        tokio::time::sleep(Duration::from_secs(12)).await;
        assert!(!partitions(&leader)[0].has_leader());
        quorum.network.isolated.lock().remove(&returning);
        tokio::time::sleep(Duration::from_secs(3)).await;
        beat(&leader, number(returning), false).await;
        let partition = partitions(&leader).remove(0);
        assert_eq!((partition.leader, partition.elr), (number(returning), Vec::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn broker_that_returns_at_once_leads_although_another_has_just_failed() {
    let mut quorum = Quorum::start().await;
    let leader = quorum.node(quorum.leader().await);
    for id in [7, 8] {
        quorum.start_node(id).await;
        leader.submit(register(number(id))).await.unwrap().unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(!beat(&quorum.node(id), number(id), false).await.fenced);
    }
    for node in NODES.into_iter().chain([7, 8]) {
        tokio::spawn(quorum.node(node).detect_silence(super::silence::DEFAULT));
    }
    let topic = NewTopic { replication_factor: 2, ..NewTopic::named("t") };
    leader.submit(CreateTopics { topics: vec![topic], validate_only: false }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    quorum.network.isolated.lock().insert(7);
    tokio::time::sleep(Duration::from_millis(100)).await;

    let last = leader.image().brokers.get(8).unwrap().clone();
    let directory = register(8).log_dirs[0];
    let before = vec![IncarnationHistory { directory, incarnations: vec![last.incarnation], ended_in_order: false }];
    let restarted =
        RegisterBroker { incarnation: Uuid::from_u128(1), replaces: Some(last.epoch), before, ..register(8) };
    leader.submit(restarted).await.unwrap().unwrap();
    beat(&leader, 8, false).await;
    assert_eq!(partitions(&leader)[0].leader, 8);
}
