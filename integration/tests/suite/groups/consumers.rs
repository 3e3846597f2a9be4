//! Consumer groups (KIP-848): the responses that members get at each step, and the requests that are rejected.

use bytestring::ByteString;
use goatq_protocol::message::consumer_group_describe::ConsumerGroupDescribeRequest;
use goatq_protocol::message::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, HeldPartitions};
use goatq_protocol::message::list_groups::ListGroupsRequest;
use goatq_protocol::message::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};

use super::requests::{commit, delete_groups, delete_offsets, describe, heartbeat, join, leave};
use super::walk::{TOPIC, Walk, prepare};
use super::wire::Connection;

pub(crate) const CONSUMER_HEARTBEAT: i16 = 1;

pub(crate) fn walk(address: &str) -> String {
    let topic_id = prepare(&mut Connection::open(address));
    let mut walk = Walk::new(address, topic_id);
    two_members(&mut walk);
    epochs(&mut walk);
    static_members(&mut walk);
    patterns(&mut walk);
    invalid_requests(&mut walk);
    offsets(&mut walk);
    classic_members(&mut walk);
    walk.text()
}

/// Builds a heartbeat that only identifies the member.
pub(crate) fn consumer_heartbeat(group: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

/// Builds the heartbeat with which a member joins.
pub(crate) fn consumer_join(group: &str, member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..consumer_heartbeat(group, member, 0)
    }
}

/// Builds the heartbeat with which a static member joins.
pub(crate) fn static_consumer_join(group: &str, member: &str, instance: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some(instance.into()), ..consumer_join(group, member) }
}

/// Builds a heartbeat that reports the member's owned partitions.
pub(crate) fn heartbeat_owning(
    walk: &Walk,
    group: &str,
    member: &str,
    epoch: i32,
    partitions: &[i32],
) -> ConsumerGroupHeartbeatRequest {
    let owned = HeldPartitions { topic_id: walk.topic_id, partitions: partitions.to_vec() };
    let owned = if partitions.is_empty() { Vec::new() } else { vec![owned] };
    ConsumerGroupHeartbeatRequest { topic_partitions: Some(owned), ..consumer_heartbeat(group, member, epoch) }
}

pub(crate) fn describe_consumer_group(walk: &mut Walk, label: &str, group: &str) {
    let group_ids = vec![group.into()];
    walk.request(label, 0, 1, &ConsumerGroupDescribeRequest { group_ids, include_authorized_operations: true });
}

fn two_members(walk: &mut Walk) {
    let group = "two";
    walk.request("two: a joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "a"));
    walk.request("two: a holds", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 2, &[0, 1]));
    describe_consumer_group(walk, "two: a alone", group);
    walk.request("two: b joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "b"));
    describe_consumer_group(walk, "two: b waits", group);
    walk.request("two: a has to give up one", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "a", 2));
    describe_consumer_group(walk, "two: a gives up one", group);
    walk.request("two: a still has both", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 2, &[0, 1]));
    walk.request("two: b heartbeats", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "b", 3));
    walk.request("two: a has given up one", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 2, &[0]));
    describe_consumer_group(walk, "two: b may have it", group);
    walk.request("two: b heartbeats again", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "b", 3));
    describe_consumer_group(walk, "two: both", group);
    let list = ListGroupsRequest { types_filter: vec!["Consumer".into()], ..ListGroupsRequest::default() };
    walk.request("two: listed", 0, 5, &list);
    walk.request("two: as a classic group", 0, 6, &describe(&[group]));
    walk.request("two: deleted", 0, 2, &delete_groups(&[group]));
    walk.request("two: b leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "b", -1));
    walk.request("two: b is gone", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "b", 3));
    walk.request("two: a gets it back", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "a", 3));
    walk.request("two: a leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "a", -1));
    describe_consumer_group(walk, "two: no members", group);
    walk.request("two: deleted when empty", 0, 2, &delete_groups(&[group]));
    describe_consumer_group(walk, "two: no group", group);
}

fn epochs(walk: &mut Walk) {
    let group = "epochs";
    walk.request("epochs: joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "a"));
    walk.request("epochs: joins again", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "a"));
    walk.request("epochs: a later one", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "a", 9));
    walk.request("epochs: one that never was", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 1, &[]));
    let other =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(Vec::new()), ..consumer_heartbeat(group, "a", 2) };
    walk.request("epochs: subscribes to nothing", 0, CONSUMER_HEARTBEAT, &other);
    walk.request("epochs: has given up all", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 2, &[]));
    walk.request("epochs: the response was lost", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "a", 2, &[]));
    walk.request(
        "epochs: the one before with something",
        0,
        CONSUMER_HEARTBEAT,
        &heartbeat_owning(walk, group, "a", 2, &[0]),
    );
    describe_consumer_group(walk, "epochs: at the end", group);
    walk.request("epochs: a stranger", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "x", 1));
    walk.request("epochs: a stranger leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "x", -1));
    walk.request("epochs: no group", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat("nowhere", "x", 1));
    walk.request("epochs: no group to leave", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat("nowhere", "x", -1));
}

fn static_members(walk: &mut Walk) {
    let group = "static";
    walk.request("static: joins", 0, CONSUMER_HEARTBEAT, &static_consumer_join(group, "a", "i1"));
    walk.request("static: another of that name", 0, CONSUMER_HEARTBEAT, &static_consumer_join(group, "b", "i1"));
    let with = |request| ConsumerGroupHeartbeatRequest { instance_id: Some("i1".into()), ..request };
    walk.request("static: another in its epoch", 0, CONSUMER_HEARTBEAT, &with(consumer_heartbeat(group, "b", 2)));
    walk.request("static: leaves for a while", 0, CONSUMER_HEARTBEAT, &with(consumer_heartbeat(group, "a", -2)));
    describe_consumer_group(walk, "static: away", group);
    walk.request("static: comes back", 0, CONSUMER_HEARTBEAT, &static_consumer_join(group, "b", "i1"));
    describe_consumer_group(walk, "static: back", group);
    walk.request("static: the one before", 0, CONSUMER_HEARTBEAT, &with(consumer_heartbeat(group, "a", 2)));
    walk.request("static: the one before leaves", 0, CONSUMER_HEARTBEAT, &with(consumer_heartbeat(group, "a", -1)));
    walk.request("static: leaves", 0, CONSUMER_HEARTBEAT, &with(consumer_heartbeat(group, "b", -1)));
}

fn patterns(walk: &mut Walk) {
    let with = |pattern: &str, member| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..consumer_join("patterns", member)
    };
    walk.request("patterns: none", 0, CONSUMER_HEARTBEAT, &with("(", "a"));
    walk.request("patterns: empty", 0, CONSUMER_HEARTBEAT, &with("", "b"));
    walk.request("patterns: a part of a name", 0, CONSUMER_HEARTBEAT, &with("walk", "c"));
}

fn invalid_requests(walk: &mut Walk) {
    let named = |text: &str| Some(ByteString::from(text));
    let group = "refusals";
    let all = [
        ("no group id", consumer_join("", "a")),
        ("no member id", consumer_join(group, "")),
        ("an empty instance id", ConsumerGroupHeartbeatRequest { instance_id: named(""), ..consumer_join(group, "a") }),
        ("an empty rack", ConsumerGroupHeartbeatRequest { rack_id: named(""), ..consumer_join(group, "a") }),
        ("no time-out", ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..consumer_join(group, "a") }),
        ("holds nothing known", ConsumerGroupHeartbeatRequest { topic_partitions: None, ..consumer_join(group, "a") }),
        ("no topics", ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..consumer_join(group, "a") }),
        ("an assignor", ConsumerGroupHeartbeatRequest { server_assignor: named("mine"), ..consumer_join(group, "a") }),
        ("an epoch", consumer_heartbeat(group, "a", -3)),
        ("away without a name", consumer_heartbeat(group, "a", -2)),
    ];
    for (what, request) in all {
        walk.request(&format!("refusals: {what}"), 0, CONSUMER_HEARTBEAT, &request);
    }
    let unknown = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["nowhere".into()]),
        ..consumer_join(group, "a")
    };
    walk.request("refusals: a topic that is not there", 0, CONSUMER_HEARTBEAT, &unknown);
}

fn offsets(walk: &mut Walk) {
    let (group, id) = ("offsets", walk.topic_id);
    let one = [(TOPIC, 0, 1)];
    walk.request("offsets: joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "a"));
    walk.request("offsets: member", 0, 9, &commit(id, group, ("a", 2), &one, None));
    walk.request("offsets: member of before", 0, 9, &commit(id, group, ("a", 1), &one, None));
    walk.request("offsets: stranger", 0, 9, &commit(id, group, ("x", 1), &one, None));
    walk.request("offsets: from outside", 0, 9, &commit(id, group, ("", -1), &one, None));
    walk.request("offsets: old version", 0, 8, &commit(id, group, ("a", 2), &one, None));
    for (label, member, epoch) in
        [("nobody", None, -1), ("member", Some("a"), 2), ("member of before", Some("a"), 1), ("stranger", Some("x"), 1)]
    {
        let requested = OffsetFetchRequestGroup {
            group_id: group.into(),
            member_id: member.map(Into::into),
            member_epoch: epoch,
            topics: None,
        };
        let request = OffsetFetchRequest { groups: vec![requested], ..OffsetFetchRequest::default() };
        walk.request(&format!("offsets: fetched by {label}"), 0, 9, &request);
    }
    walk.request("offsets: deleted", 0, 0, &delete_offsets(group, &[(TOPIC, 0)]));
}

fn classic_members(walk: &mut Walk) {
    let group = "classic";
    walk.request("classic: a consumer joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "a"));
    walk.request("classic: it beats as a classic member", 0, 4, &heartbeat(group, ("a", 2), None));
    walk.request("classic: it leaves as one", 0, 5, &leave(group, &[("a", None)]));
    walk.request("classic: it leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "a", -1));
    let request = join(group, "", Some("i"), &["range"]);
    walk.request("classic: a classic member joins", 0, 9, &request);
    describe_consumer_group(walk, "classic: as a consumer group", group);
}
