//! Metadata changes on a broker whose disk is slow to create or delete logs.

use std::pin::pin;

use goatq_admin::{Admin, Target};
use goatq_cli::connect::ClientArgs;
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::decide::acls::CreateAcls;
use goatq_metadata::decide::brokers::{BrokerChange, ChangeBroker};
use goatq_metadata::decide::reassign::AlterPartitionReassignments;
use goatq_metadata::decide::topics::{CreateTopics, DeleteTopics, ManualAssignment, NewTopic, TopicReference};
use goatq_metadata::decide::undelete::HideTopics;
use goatq_metadata::image::{Acl, AclOperation, PatternType, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic};
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::{DeleteTopicsRequest, ProduceRequest};
use goatq_storage::io::sim::SimDisk;

use super::disks::{SETTINGS, commit, create_local_topic, until};
use super::*;

/// Resumes when a test fails, so that the runtime's blocking threads end.
struct SlowDisk(SimDisk);

impl Drop for SlowDisk {
    fn drop(&mut self) {
        self.0.resume();
    }
}

async fn start() -> (RunningNode, SlowDisk, Admin) {
    let extra = [
        ("log.dir.stall.timeout.ms", "0"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let disk = SimDisk::new(1);
    let node = leader_on(Arc::new(disk.clone()), &[&SETTINGS[..], &extra].concat()).await;
    create_local_topic(&node, "local").await;
    let admin = ClientArgs::local(node.addresses()["PLAINTEXT"].port()).connect().await.unwrap();
    (node, SlowDisk(disk), admin)
}

/// Commits a change as another broker would, without waiting for this one.
async fn decide(node: &RunningNode, command: impl LeaderRequest) {
    node.node().controller.submit(command).await.unwrap();
}

fn creation(name: &str) -> CreateTopics {
    let assignments = vec![ManualAssignment { partition: 0, brokers: vec![LEADER] }];
    CreateTopics { topics: vec![NewTopic { assignments, ..NewTopic::named(name) }], validate_only: false }
}

fn deletion(name: &str) -> DeleteTopics {
    DeleteTopics { topics: vec![TopicReference::name(name)] }
}

fn reassignment(topic: &str, replicas: &[i32]) -> AlterPartitionReassignments {
    let topics = vec![(topic.into(), vec![(0, Some(replicas.to_vec()))])];
    AlterPartitionReassignments { topics, allow_factor_change: true }
}

fn denial(topic: &str) -> CreateAcls {
    let acl = Acl {
        resource_type: ResourceType::Topic,
        resource_name: topic.into(),
        pattern_type: PatternType::Literal,
        principal: "User:*".into(),
        host: "*".into(),
        operation: AclOperation::All,
        allows: false,
    };
    CreateAcls { acls: vec![acl] }
}

/// Moves `t` to the follower. The broker names the new leader, and then applies nothing until the disk resumes.
async fn block_on_a_deletion(node: &RunningNode, disk: &SlowDisk) {
    disk.0.stall_dir("/data");
    decide(node, reassignment("t", &[FOLLOWER])).await;
    wait_for_isr(node, &[FOLLOWER]).await;
}

async fn until_published(node: &RunningNode) {
    let index = node.node().controller.image().applied_index;
    until(|| node.node().image().applied_index >= index).await;
}

async fn until_led(node: &RunningNode, topic: &str) -> Arc<Partition> {
    let id = node.node().controller.image().topics.id_of(topic).unwrap();
    let find = || node.node().partitions.get_by_id(id, 0).filter(|partition| partition.is_leader());
    until(|| find().is_some()).await;
    find().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_changes_do_not_wait_for_new_logs() {
    let (node, disk, admin) = start().await;
    disk.0.stall_dir("/data/slow-0");
    decide(&node, creation("slow")).await;
    assert_eq!(admin.topic("slow").await.unwrap().partitions[0].leader, None);
    assert!(admin.topics(None).await.unwrap().iter().all(|topic| topic.name != "slow"));
    assert_eq!(node.node().applied.wait_for(node.node().image().applied_index).now_or_never(), None);

    decide(&node, creation("next")).await;
    decide(&node, deletion("local")).await;
    until(|| node.node().directories.open()[0].folder("local", 0).is_none()).await;
    let epoch = node.node().image().brokers.get(FOLLOWER).unwrap().epoch;
    decide(&node, ChangeBroker { id: FOLLOWER, epoch, change: BrokerChange::Fence }).await;
    wait_for_isr(&node, &[LEADER]).await;

    disk.0.resume();
    for topic in ["slow", "next"] {
        commit(&until_led(&node, topic).await, "a").await;
    }
    until(|| !node.node().applied.awaits_disks()).await;
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_is_recreated_while_its_log_opens() {
    let (node, disk, _) = start().await;
    disk.0.stall_dir("/data/slow-0");
    decide(&node, creation("slow")).await;
    until(|| node.node().applied.awaits_disks()).await;
    decide(&node, deletion("slow")).await;
    decide(&node, creation("slow")).await;
    // The deletion waits for the log, but neither the applier nor another deletion does.
    until_published(&node).await;
    decide(&node, deletion("local")).await;
    until(|| node.node().directories.open()[0].folder("local", 0).is_none()).await;
    disk.0.resume();
    let partition = until_led(&node, "slow").await;
    assert_eq!(partition.log().topic_id(), Some(partition.topic_id()));
    commit(&partition, "a").await;
    until(|| !node.node().applied.awaits_disks()).await;
    assert_eq!(node.node().directories.open()[0].quarantined(), []);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_producer_waits_for_the_log_of_a_recreated_topic() {
    let (node, disk, admin) = start().await;
    disk.0.stall_dir("/data/local-0");
    decide(&node, deletion("local")).await;
    decide(&node, creation("local")).await;
    let id = node.node().controller.image().topics.id_of("local").unwrap();
    until(|| node.node().partitions.get("local", 0).is_none_or(|partition| partition.topic_id() == id)).await;
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch("a").into()) }];
    let topic_data = vec![TopicProduceData { name: "local".into(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: 1, timeout_ms: 60_000, topic_data, ..Default::default() };
    let mut response = pin!(admin.send(Target::Any, &request, 9));
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut response).await.is_err());
    disk.0.resume();
    assert_eq!(response.await.unwrap().responses[0].partition_responses[0].error_code, 0);
    assert_eq!(until_led(&node, "local").await.log_end_offset(), 1);
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn skipped_images_leave_no_old_records_and_no_stray_logs() {
    let (node, disk, admin) = start().await;
    commit(&until_led(&node, "local").await, "old").await;
    block_on_a_deletion(&node, &disk).await;
    for _ in 0..2 {
        decide(&node, deletion("local")).await;
        decide(&node, creation("local")).await;
    }
    decide(&node, reassignment("t", &[FOLLOWER, LEADER])).await;
    disk.0.resume();
    assert_eq!(until_led(&node, "local").await.log_end_offset(), 0);
    until(|| node.node().partitions.get("t", 0).is_some_and(|partition| partition.is_arriving())).await;
    assert_eq!(node.node().directories.open()[0].quarantined(), []);

    // A committed change succeeds, even if this broker's disk outlasts the request's timeout.
    disk.0.stall_dir("/data");
    let request = DeleteTopicsRequest { topic_names: vec!["local".into()], timeout_ms: 2_000, ..Default::default() };
    assert_eq!(admin.send(Target::Any, &request, 5).await.unwrap().responses[0].error_code, 0);
    disk.0.resume();
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_requests_meet_the_controllers_reassignments_and_acls() {
    let (node, disk, admin) = start().await;
    block_on_a_deletion(&node, &disk).await;
    decide(&node, reassignment("local", &[FOLLOWER])).await;
    decide(&node, denial("t")).await;
    let mut responses = pin!(async { tokio::join!(admin.reassignments(), admin.add_partitions("t", 2)) });
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut responses).await.is_err());
    disk.0.resume();
    let (moves, added) = responses.await;
    assert_eq!(moves.unwrap().len(), 1);
    assert_eq!(added.unwrap_err().code, Some(ErrorCode::TopicAuthorizationFailed));
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_fetch_session_gets_no_records_after_a_revocation() {
    let (node, _disk, admin) = start().await;
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "local".into(), partitions, ..Default::default() }];
    let first = FetchRequest { topics, session_epoch: 0, ..Default::default() };
    let session_id = admin.send(Target::Any, &first, 12).await.unwrap().session_id;
    let fetch = async |session_epoch, max_wait_ms| {
        let request = FetchRequest { session_id, session_epoch, min_bytes: 1, max_wait_ms, ..Default::default() };
        admin.send(Target::Any, &request, 12).await.unwrap().responses
    };
    assert!(fetch(1, 1).await.is_empty());
    node.node().submit(denial("local")).await.unwrap().unwrap();
    commit(&until_led(&node, "local").await, "secret").await;
    assert_eq!(fetch(2, 30_000).await[0].partitions[0].error_code, ErrorCode::TopicAuthorizationFailed.code());
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_changes_do_not_wait_for_the_logs_of_a_hidden_topic() {
    let (node, disk, _) = start().await;
    let old = until_led(&node, "local").await;
    commit(&old, "a").await;
    disk.0.stall_dir("/data/local-0");
    let now_ms = node.node().clock.wall_ms();
    decide(&node, HideTopics { delete: deletion("local"), now_ms, retention_ms: 3_600_000 }).await;
    until_published(&node).await;
    decide(&node, creation("local")).await;
    until_published(&node).await;
    assert!(node.node().applied.awaits_disks());

    disk.0.resume();
    assert_eq!(until_led(&node, "local").await.log_end_offset(), 0);
    until(|| node.node().partitions.any_by_id(old.topic_id(), 0).is_some_and(|it| it.log_end_offset() == 1)).await;
    node.shutdown().await;
}
