//! Large groups, and the settings that pace their assignments.

use goatq_integration::cluster::wait_until;
use goatq_protocol::message::sync_group::SyncGroupRequestAssignment;
use goatq_protocol::message::{ConsumerGroupHeartbeatRequest, SyncGroupRequest};

use super::{GROUP, TOPIC, classic_join, start};

fn heartbeat(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

fn consumer_join(member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..heartbeat(member, 0)
    }
}

#[test]
fn a_classic_group_may_exceed_the_message_size_limit() {
    const SIZE: usize = 3 << 20;
    let (_node, mut peer) = start("group.initial.rebalance.delay.ms=0");
    let member_id = peer.call(&classic_join(), 3).unwrap().member_id;
    let assignments =
        vec![SyncGroupRequestAssignment { member_id: member_id.clone(), assignment: "a".repeat(SIZE).into() }];
    let sync =
        SyncGroupRequest { group_id: GROUP.into(), generation_id: 1, member_id, assignments, ..Default::default() };
    let synced = peer.call(&sync, 3).unwrap();
    assert_eq!((synced.error_code, synced.assignment.len()), (0, SIZE));
}

#[test]
fn members_that_join_within_the_interval_wait_for_one_assignment() {
    let (_node, mut peer) = start("group.consumer.assignment.interval.ms=15000");
    let epochs = ["a", "b", "c"].map(|id| peer.call(&consumer_join(id), 1).unwrap().member_epoch);
    assert_eq!(epochs, [2, 2, 2]);
}

#[test]
fn a_large_assignment_arrives_with_a_later_heartbeat() {
    let (_node, mut peer) = start("group.consumer.assignment.interval.ms=0");
    let subscribed_topic_names = Some((0..6_000).map(|number| format!("t{number}").into()).collect());
    let first = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..consumer_join("a") };
    assert_eq!(peer.call(&first, 1).unwrap().member_epoch, 2);
    let waiting = peer.call(&consumer_join("b"), 1).unwrap();
    assert_eq!((waiting.member_epoch, waiting.heartbeat_interval_ms), (2, 100));
    let poll = || Ok(peer.call(&heartbeat("b", 2), 1)?.assignment);
    assert_eq!(wait_until("the assignment arrives", poll).unwrap().topic_partitions[0].partitions, [0, 1]);
}
