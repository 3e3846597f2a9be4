//! Large groups, and the settings that pace their assignments.

use goatq_integration::cluster::wait_until;
use goatq_integration::node::Node;
use goatq_protocol::message::ConsumerGroupHeartbeatRequest;

use super::consumers::{CONSUMER_HEARTBEAT, consumer_heartbeat, consumer_join};
use super::requests::{join, sync};
use super::walk::prepare;
use super::wire::Connection;

fn start(setting: &str) -> (Node, Connection) {
    let node = Node::start(&["offsets.topic.num.partitions=2", setting]).unwrap();
    let mut connection = Connection::open(&node.bootstrap());
    prepare(&mut connection);
    (node, connection)
}

#[test]
fn a_classic_group_may_exceed_the_message_size_limit() {
    let (_node, mut connection) = start("group.initial.rebalance.delay.ms=0");
    let member = connection.request(3, &join("g", "", None, &["range"])).member_id;
    let assignment = "a".repeat(3 << 20);
    let synced = connection.request(3, &sync(3, "g", (&member, 1), None, &[(&member, &assignment)]));
    assert_eq!((synced.error_code, synced.assignment.len()), (0, assignment.len()));
}

#[test]
fn members_that_join_within_the_interval_wait_for_one_assignment() {
    let (_node, mut connection) = start("group.consumer.assignment.interval.ms=15000");
    let epochs = ["a", "b", "c"].map(|id| connection.request(CONSUMER_HEARTBEAT, &consumer_join("g", id)).member_epoch);
    assert_eq!(epochs, [2, 2, 2]);
}

#[test]
fn a_large_assignment_arrives_with_a_later_heartbeat() {
    let (_node, mut connection) = start("group.consumer.assignment.interval.ms=0");
    let subscribed_topic_names = Some((0..6_000).map(|number| format!("t{number}").into()).collect());
    let first = ConsumerGroupHeartbeatRequest { subscribed_topic_names, ..consumer_join("g", "a") };
    assert_eq!(connection.request(CONSUMER_HEARTBEAT, &first).member_epoch, 2);
    let waiting = connection.request(CONSUMER_HEARTBEAT, &consumer_join("g", "b"));
    assert_eq!((waiting.member_epoch, waiting.heartbeat_interval_ms), (2, 100));
    let poll = || Ok(connection.request(CONSUMER_HEARTBEAT, &consumer_heartbeat("g", "b", 2)).assignment);
    assert_eq!(wait_until("the assignment arrives", poll).unwrap().topic_partitions[0].partitions, [0, 1]);
}
