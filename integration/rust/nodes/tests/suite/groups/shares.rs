//! Delivery counts of share groups across lost connections, new sessions and restarts.

use goatq_integration::cluster::{create_topic, send_request, wait_until};
use goatq_integration::node::Node;
use goatq_integration::peer::Peer;
use goatq_protocol::message::alter_share_group_offsets::{AlterSharePartition, AlterShareTopic};
use goatq_protocol::message::create_partitions::CreatePartitionsTopic;
use goatq_protocol::message::describe_share_group_offsets::ShareOffsetsGroup;
use goatq_protocol::message::produce::{PartitionProduceData, TopicProduceData};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchTopic};
use goatq_protocol::message::{
    AlterShareGroupOffsetsRequest, CreatePartitionsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    ProduceRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::{ErrorCode, Uuid};

pub(crate) const GROUP: &str = "workers";
pub(crate) const SMALL_INTERNAL_TOPICS: [&str; 2] =
    ["offsets.topic.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"];

pub(crate) fn rewind(topic: &str) -> AlterShareGroupOffsetsRequest {
    let topics = vec![AlterShareTopic { topic_name: topic.into(), partitions: vec![AlterSharePartition::default()] }];
    AlterShareGroupOffsetsRequest { group_id: GROUP.into(), topics }
}

/// Creates a topic that [`GROUP`] consumes from offset 0, and returns its id.
pub(crate) fn create_queue(node: &Node, topic: &str) -> Uuid {
    assert_eq!(create_topic(node, topic, 1, 1).unwrap().0, 0);
    wait_until("the share partition is initialized", || {
        send_request(node, &FindCoordinatorRequest { key: GROUP.into(), ..Default::default() }, 0)?;
        let result = send_request(node, &rewind(topic), 0)?.responses.pop();
        Ok(result.filter(|topic| topic.partitions[0].error_code == 0).map(|topic| topic.topic_id))
    })
    .unwrap()
}

fn start_with_one_record() -> (Node, Uuid) {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let topic_id = create_queue(&node, "jobs");
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { timestamp: -1, value: Some(b"poison"), ..Default::default() }).unwrap();
    produce(&node, batch);
    (node, topic_id)
}

pub(crate) fn produce(node: &Node, batch: BatchBuilder) {
    let partition_data = vec![PartitionProduceData { index: 0, records: Some(batch.build().unwrap().into()) }];
    let topic_data = vec![TopicProduceData { name: "jobs".into(), partition_data, ..Default::default() }];
    let produced =
        send_request(node, &ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data, ..Default::default() }, 9);
    assert_eq!(produced.unwrap().responses[0].partition_responses[0].error_code, 0);
}

/// Returns a request that opens a share session.
pub(crate) fn fetch_request(member: i16, topic_id: Uuid) -> ShareFetchRequest {
    ShareFetchRequest {
        group_id: Some(GROUP.into()),
        member_id: Some(member.to_string().into()),
        max_records: 1,
        topics: vec![ShareFetchTopic { topic_id, partitions: vec![ShareFetchPartition::default()] }],
        ..Default::default()
    }
}

/// Opens a share session and returns the delivery count of the record that it acquires, if any.
fn acquire(peer: &mut Peer, member: i16, topic_id: Uuid) -> Option<i16> {
    let response = peer.request(&fetch_request(member, topic_id), 1).unwrap().unwrap();
    assert_eq!(response.error_code, 0);
    Some(response.responses.first()?.partitions[0].acquired_records.first()?.delivery_count)
}

pub(crate) fn await_start_offset(node: &Node, expected: i64) {
    let request =
        DescribeShareGroupOffsetsRequest { groups: vec![ShareOffsetsGroup { group_id: GROUP.into(), topics: None }] };
    wait_until("the start offset is persisted", || {
        Ok(send_request(node, &request, 1)?.groups[0]
            .topics
            .pop()
            .filter(|topic| topic.partitions[0].start_offset == expected))
    })
    .unwrap();
}

#[test]
fn a_record_that_kills_its_consumers_is_archived_at_the_delivery_limit() {
    let (mut node, topic_id) = start_with_one_record();
    for delivery in 1..=5 {
        let mut peer = Peer::connect(node.address()).unwrap();
        assert_eq!(wait_until("a delivery", || Ok(acquire(&mut peer, delivery, topic_id))).unwrap(), delivery);
    }
    await_start_offset(&node, 1);
    node.kill().unwrap();
    node.restart().unwrap();
    await_start_offset(&node, 1);
    assert_eq!(acquire(&mut Peer::connect(node.address()).unwrap(), 6, topic_id), None);
}

#[test]
fn a_member_that_disconnects_while_it_waits_uses_up_no_delivery() {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let topic_id = create_queue(&node, "jobs");
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(acquire(&mut peer, 1, topic_id), None);
    let next = ShareFetchRequest { share_session_epoch: 1, max_wait_ms: 300_000, ..fetch_request(1, topic_id) };
    peer.send(1, &next, 1).unwrap();
    drop(peer);
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { timestamp: -1, value: Some(b"mail"), ..Default::default() }).unwrap();
    await_start_offset(&node, 0);
    produce(&node, batch);
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(wait_until("a delivery", || Ok(acquire(&mut peer, 2, topic_id))).unwrap(), 1);
}

/// The first member's release must not unload the partition while the second still holds the record.
#[test]
fn a_delivery_counts_when_the_last_two_sessions_end_together() {
    let (node, topic_id) = start_with_one_record();
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(wait_until("a delivery", || Ok(acquire(&mut peer, 2, topic_id))).unwrap(), 1);
    assert_eq!(acquire(&mut peer, 1, topic_id), None);
    drop(peer);
    // A new session would keep the partition loaded, so wait for the end of these without one.
    let probe = ShareFetchRequest { share_session_epoch: i32::MAX, ..fetch_request(2, topic_id) };
    wait_until("the sessions have ended", || {
        Ok((send_request(&node, &probe, 1)?.error_code == ErrorCode::ShareSessionNotFound.code()).then_some(()))
    })
    .unwrap();
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(wait_until("a redelivery", || Ok(acquire(&mut peer, 3, topic_id))).unwrap(), 2);
}

#[test]
fn a_session_confirms_its_empty_partitions_once() {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    let first = fetch_request(1, create_queue(&node, "jobs"));
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(peer.request(&first, 1).unwrap().unwrap().responses[0].partitions[0].error_code, 0);
    let next = ShareFetchRequest { share_session_epoch: 1, topics: Vec::new(), ..first };
    assert_eq!(peer.request(&next, 1).unwrap().unwrap().responses, []);
}

#[test]
fn a_member_that_replaces_its_session_keeps_its_records() {
    let (node, topic_id) = start_with_one_record();
    let mut peer = Peer::connect(node.address()).unwrap();
    assert_eq!(wait_until("a delivery", || Ok(acquire(&mut peer, 1, topic_id))).unwrap(), 1);
    assert_eq!(acquire(&mut peer, 1, topic_id), None);
}

#[test]
fn only_partitions_that_are_added_to_a_known_topic_start_at_offset_0() {
    let node = Node::start(&SMALL_INTERNAL_TOPICS).unwrap();
    assert_eq!(create_topic(&node, "jobs", 2, 1).unwrap().0, 0);
    let join = ShareGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "a".into(),
        subscribed_topic_names: Some(vec!["jobs".into()]),
        ..Default::default()
    };
    let describe =
        DescribeShareGroupOffsetsRequest { groups: vec![ShareOffsetsGroup { group_id: GROUP.into(), topics: None }] };
    let start_offsets = |count: usize| {
        let offsets = wait_until("the group has all partitions", || {
            send_request(&node, &FindCoordinatorRequest { key: GROUP.into(), ..Default::default() }, 0)?;
            send_request(&node, &join, 1)?;
            let topic = send_request(&node, &describe, 1)?.groups[0].topics.pop();
            Ok(topic.filter(|topic| topic.partitions.iter().filter(|it| it.error_code == 0).count() == count))
        });
        Vec::from_iter(offsets.unwrap().partitions.iter().map(|partition| partition.start_offset))
    };
    assert_eq!(start_offsets(2), [-1, -1]);
    let topics = vec![CreatePartitionsTopic { name: "jobs".into(), count: 4, assignments: None }];
    send_request(&node, &CreatePartitionsRequest { topics, timeout_ms: 30_000, validate_only: false }, 3).unwrap();
    assert_eq!(start_offsets(4), [-1, -1, 0, 0]);
}
