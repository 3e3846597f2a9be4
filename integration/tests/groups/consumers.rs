//! Consumer groups (KIP-848): the responses that members get at each step, and the requests that are rejected.

use bytestring::ByteString;
use goatq_protocol::message::consumer_group_describe::ConsumerGroupDescribeRequest;
use goatq_protocol::message::consumer_group_heartbeat::{ConsumerGroupHeartbeatRequest, HeldPartitions};
use goatq_protocol::message::list_groups::ListGroupsRequest;
use goatq_protocol::message::offset_fetch::{OffsetFetchRequest, OffsetFetchRequestGroup};

use super::requests::{commit, delete_groups, delete_offsets, describe, heartbeat, join, leave};
use super::walk::{TOPIC, Walk, prepare};
use super::wire::Connection;

pub(crate) const BEAT: i16 = 1;

pub(crate) fn walk(address: &str) -> String {
    let topic_id = prepare(&mut Connection::open(address));
    let mut walk = Walk::new(address, topic_id);
    two_members(&mut walk);
    epochs(&mut walk);
    static_members(&mut walk);
    patterns(&mut walk);
    refusals(&mut walk);
    offsets(&mut walk);
    classic_members(&mut walk);
    walk.text()
}

/// Builds a heartbeat that only identifies the member.
pub(crate) fn beat(group: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..ConsumerGroupHeartbeatRequest::default()
    }
}

/// Builds the heartbeat with which a member joins.
pub(crate) fn enter(group: &str, member: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..beat(group, member, 0)
    }
}

/// Builds the heartbeat with which a static member joins.
pub(crate) fn enter_as(group: &str, member: &str, instance: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some(instance.into()), ..enter(group, member) }
}

/// Builds a heartbeat that reports the member's owned partitions.
pub(crate) fn hold(
    walk: &Walk,
    group: &str,
    member: &str,
    epoch: i32,
    partitions: &[i32],
) -> ConsumerGroupHeartbeatRequest {
    let held = HeldPartitions { topic_id: walk.topic_id, partitions: partitions.to_vec() };
    let held = if partitions.is_empty() { Vec::new() } else { vec![held] };
    ConsumerGroupHeartbeatRequest { topic_partitions: Some(held), ..beat(group, member, epoch) }
}

pub(crate) fn look(walk: &mut Walk, label: &str, group: &str) {
    let group_ids = vec![group.into()];
    walk.ask(label, 0, 1, &ConsumerGroupDescribeRequest { group_ids, include_authorized_operations: true });
}

fn two_members(walk: &mut Walk) {
    let group = "two";
    walk.ask("two: a joins", 0, BEAT, &enter(group, "a"));
    walk.ask("two: a holds", 0, BEAT, &hold(walk, group, "a", 2, &[0, 1]));
    look(walk, "two: a alone", group);
    walk.ask("two: b joins", 0, BEAT, &enter(group, "b"));
    look(walk, "two: b waits", group);
    walk.ask("two: a has to give up one", 0, BEAT, &beat(group, "a", 2));
    look(walk, "two: a gives up one", group);
    walk.ask("two: a still has both", 0, BEAT, &hold(walk, group, "a", 2, &[0, 1]));
    walk.ask("two: b asks", 0, BEAT, &beat(group, "b", 3));
    walk.ask("two: a has given up one", 0, BEAT, &hold(walk, group, "a", 2, &[0]));
    look(walk, "two: b may have it", group);
    walk.ask("two: b asks again", 0, BEAT, &beat(group, "b", 3));
    look(walk, "two: both", group);
    let list = ListGroupsRequest { types_filter: vec!["Consumer".into()], ..ListGroupsRequest::default() };
    walk.ask("two: listed", 0, 5, &list);
    walk.ask("two: as a classic group", 0, 6, &describe(&[group]));
    walk.ask("two: deleted", 0, 2, &delete_groups(&[group]));
    walk.ask("two: b leaves", 0, BEAT, &beat(group, "b", -1));
    walk.ask("two: b is gone", 0, BEAT, &beat(group, "b", 3));
    walk.ask("two: a gets it back", 0, BEAT, &beat(group, "a", 3));
    walk.ask("two: a leaves", 0, BEAT, &beat(group, "a", -1));
    look(walk, "two: nobody", group);
    walk.ask("two: deleted when empty", 0, 2, &delete_groups(&[group]));
    look(walk, "two: no group", group);
}

fn epochs(walk: &mut Walk) {
    let group = "epochs";
    walk.ask("epochs: joins", 0, BEAT, &enter(group, "a"));
    walk.ask("epochs: joins again", 0, BEAT, &enter(group, "a"));
    walk.ask("epochs: a later one", 0, BEAT, &beat(group, "a", 9));
    walk.ask("epochs: one that never was", 0, BEAT, &hold(walk, group, "a", 1, &[]));
    let other = ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(Vec::new()), ..beat(group, "a", 2) };
    walk.ask("epochs: subscribes to nothing", 0, BEAT, &other);
    walk.ask("epochs: has given up all", 0, BEAT, &hold(walk, group, "a", 2, &[]));
    walk.ask("epochs: the answer was lost", 0, BEAT, &hold(walk, group, "a", 2, &[]));
    walk.ask("epochs: the one before with something", 0, BEAT, &hold(walk, group, "a", 2, &[0]));
    look(walk, "epochs: at the end", group);
    walk.ask("epochs: a stranger", 0, BEAT, &beat(group, "x", 1));
    walk.ask("epochs: a stranger leaves", 0, BEAT, &beat(group, "x", -1));
    walk.ask("epochs: no group", 0, BEAT, &beat("nowhere", "x", 1));
    walk.ask("epochs: no group to leave", 0, BEAT, &beat("nowhere", "x", -1));
}

fn static_members(walk: &mut Walk) {
    let group = "static";
    walk.ask("static: joins", 0, BEAT, &enter_as(group, "a", "i1"));
    walk.ask("static: another of that name", 0, BEAT, &enter_as(group, "b", "i1"));
    let with = |request| ConsumerGroupHeartbeatRequest { instance_id: Some("i1".into()), ..request };
    walk.ask("static: another in its epoch", 0, BEAT, &with(beat(group, "b", 2)));
    walk.ask("static: leaves for a while", 0, BEAT, &with(beat(group, "a", -2)));
    look(walk, "static: away", group);
    walk.ask("static: comes back", 0, BEAT, &enter_as(group, "b", "i1"));
    look(walk, "static: back", group);
    walk.ask("static: the one before", 0, BEAT, &with(beat(group, "a", 2)));
    walk.ask("static: the one before leaves", 0, BEAT, &with(beat(group, "a", -1)));
    walk.ask("static: leaves", 0, BEAT, &with(beat(group, "b", -1)));
}

fn patterns(walk: &mut Walk) {
    let with = |pattern: &str, member| ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: None,
        subscribed_topic_regex: Some(pattern.into()),
        ..enter("patterns", member)
    };
    walk.ask("patterns: none", 0, BEAT, &with("(", "a"));
    walk.ask("patterns: empty", 0, BEAT, &with("", "b"));
    walk.ask("patterns: a part of a name", 0, BEAT, &with("walk", "c"));
}

fn refusals(walk: &mut Walk) {
    let named = |text: &str| Some(ByteString::from(text));
    let group = "refusals";
    let all = [
        ("no group id", enter("", "a")),
        ("no member id", enter(group, "")),
        ("an empty instance id", ConsumerGroupHeartbeatRequest { instance_id: named(""), ..enter(group, "a") }),
        ("an empty rack", ConsumerGroupHeartbeatRequest { rack_id: named(""), ..enter(group, "a") }),
        ("no time-out", ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..enter(group, "a") }),
        ("holds nothing known", ConsumerGroupHeartbeatRequest { topic_partitions: None, ..enter(group, "a") }),
        ("no topics", ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..enter(group, "a") }),
        ("an assignor", ConsumerGroupHeartbeatRequest { server_assignor: named("mine"), ..enter(group, "a") }),
        ("an epoch", beat(group, "a", -3)),
        ("away without a name", beat(group, "a", -2)),
    ];
    for (what, request) in all {
        walk.ask(&format!("refusals: {what}"), 0, BEAT, &request);
    }
    let unknown =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(vec!["nowhere".into()]), ..enter(group, "a") };
    walk.ask("refusals: a topic that is not there", 0, BEAT, &unknown);
}

fn offsets(walk: &mut Walk) {
    let (group, id) = ("offsets", walk.topic_id);
    let one = [(TOPIC, 0, 1)];
    walk.ask("offsets: joins", 0, BEAT, &enter(group, "a"));
    walk.ask("offsets: member", 0, 9, &commit(id, group, ("a", 2), &one, None));
    walk.ask("offsets: member of before", 0, 9, &commit(id, group, ("a", 1), &one, None));
    walk.ask("offsets: stranger", 0, 9, &commit(id, group, ("x", 1), &one, None));
    walk.ask("offsets: from outside", 0, 9, &commit(id, group, ("", -1), &one, None));
    walk.ask("offsets: old version", 0, 8, &commit(id, group, ("a", 2), &one, None));
    for (label, member, epoch) in
        [("nobody", None, -1), ("member", Some("a"), 2), ("member of before", Some("a"), 1), ("stranger", Some("x"), 1)]
    {
        let asked = OffsetFetchRequestGroup {
            group_id: group.into(),
            member_id: member.map(Into::into),
            member_epoch: epoch,
            topics: None,
        };
        let request = OffsetFetchRequest { groups: vec![asked], ..OffsetFetchRequest::default() };
        walk.ask(&format!("offsets: asked by {label}"), 0, 9, &request);
    }
    walk.ask("offsets: deleted", 0, 0, &delete_offsets(group, &[(TOPIC, 0)]));
}

fn classic_members(walk: &mut Walk) {
    let group = "classic";
    walk.ask("classic: a consumer joins", 0, BEAT, &enter(group, "a"));
    walk.ask("classic: it beats as a classic member", 0, 4, &heartbeat(group, ("a", 2), None));
    walk.ask("classic: it leaves as one", 0, 5, &leave(group, &[("a", None)]));
    walk.ask("classic: it leaves", 0, BEAT, &beat(group, "a", -1));
    let request = join(group, "", Some("i"), &["range"]);
    walk.ask("classic: a classic member joins", 0, 9, &request);
    look(walk, "classic: as a consumer group", group);
}
