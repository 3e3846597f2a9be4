//! Groups with both classic and KIP-848 members: online migration between the two protocols.

use std::time::Duration;

use bytes::Bytes;
use goatq_protocol::Uuid;
use goatq_protocol::message::internal::{
    AssignedPartition, ConsumerProtocolAssignment, ConsumerProtocolSubscription, OwnedPartition, decode_versioned,
    encode_versioned,
};
use goatq_protocol::message::join_group::{JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse};
use goatq_protocol::message::list_groups::ListGroupsRequest;
use goatq_protocol::message::sync_group::SyncGroupRequestAssignment;

use super::consumers::{
    CONSUMER_HEARTBEAT, consumer_heartbeat, consumer_join, describe_consumer_group, heartbeat_owning,
    static_consumer_join,
};
use super::requests::{commit, describe, heartbeat, join, leave, sync};
use super::show::Show;
use super::walk::{TOPIC, Walk, prepare};
use super::wire::Connection;

const JOIN: i16 = 9;
const SYNC: i16 = 5;
const HEARTBEAT: i16 = 4;

pub(crate) fn walk(address: &str) -> String {
    let topic_id = prepare(&mut Connection::open(address));
    let mut walk = Walk::new(address, topic_id);
    upgrade_and_downgrade(&mut walk);
    cooperative(&mut walk);
    classic_members_join_consumer_group(&mut walk);
    static_members(&mut walk);
    groups_that_cannot_upgrade(&mut walk);
    walk.text()
}

/// The encoded assignment of a classic member.
struct Assigned(Bytes);

impl Show for Assigned {
    fn show(&self, _: Uuid) -> String {
        if self.0.is_empty() {
            return "nothing".to_owned();
        }
        let (version, read): (_, ConsumerProtocolAssignment) = decode_versioned(self.0.clone()).unwrap();
        let topics = read.assigned_partitions.iter().map(|one| format!("{}{:?}", one.topic, one.partitions));
        format!("version {version} {}", topics.collect::<Vec<_>>().join(" "))
    }
}

/// Builds a JoinGroup request that reports the member's owned partitions.
fn join_with(group: &str, member: &str, instance: Option<&str>, owned: &[i32]) -> JoinGroupRequest {
    let owned_partitions = match owned {
        [] => Vec::new(),
        some => vec![OwnedPartition { topic: TOPIC.into(), partitions: some.to_vec() }],
    };
    let subscription =
        ConsumerProtocolSubscription { topics: vec![TOPIC.into()], owned_partitions, ..Default::default() };
    let metadata = encode_versioned(&subscription, 1).unwrap();
    let protocols = vec![JoinGroupRequestProtocol { name: "range".into(), metadata }];
    JoinGroupRequest { protocols, ..join(group, member, instance, &["range"]) }
}

/// Fetches a member's assignment with SyncGroup and records it in the transcript.
fn sync_assignment(
    walk: &mut Walk,
    label: &str,
    group: &str,
    (member, generation): (&str, i32),
    instance: Option<&str>,
) {
    let response = walk.connection.request(SYNC, &sync(SYNC, group, (member, generation), instance, &[]));
    let code = goatq_protocol::ErrorCode::from_code(response.error_code).unwrap().name();
    walk.record(&format!("{label}, {code}"), 0, &Assigned(response.assignment));
}

/// Creates a classic group whose only member owns both partitions. Returns the member id.
fn classic(walk: &mut Walk, group: &str, instance: Option<&str>) -> String {
    let id = walk.connection.request(JOIN, &join_with(group, "", instance, &[])).member_id.to_string();
    if instance.is_none() {
        walk.connection.request(JOIN, &join_with(group, &id, None, &[]));
    }
    let partitions = AssignedPartition { topic: TOPIC.into(), partitions: vec![0, 1] };
    let all = ConsumerProtocolAssignment { assigned_partitions: vec![partitions], user_data: None };
    let assignment = encode_versioned(&all, 1).unwrap();
    let mut request = sync(SYNC, group, (&id, 1), instance, &[]);
    request.assignments = vec![SyncGroupRequestAssignment { member_id: id.as_str().into(), assignment }];
    assert_eq!(walk.connection.request(SYNC, &request).error_code, 0);
    id
}

fn list(walk: &mut Walk, label: &str) {
    walk.request(label, 0, 5, &ListGroupsRequest::default());
}

fn upgrade_and_downgrade(walk: &mut Walk) {
    let group = "there";
    let old = classic(walk, group, None);
    walk.request("there: a new member joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "new"));
    describe_consumer_group(walk, "there: a group of both", group);
    list(walk, "there: listed");
    walk.request("there: as a classic group", 0, 6, &describe(&[group]));
    walk.request("there: the old one is called", 0, HEARTBEAT, &heartbeat(group, (&old, 1), None));
    walk.request("there: of another generation", 0, HEARTBEAT, &heartbeat(group, (&old, 7), None));
    sync_assignment(walk, "there: it asks too early", group, (&old, 1), None);
    let one = [(TOPIC, 0, 1)];
    walk.request("there: it commits before", 0, 8, &commit(walk.topic_id, group, (&old, 1), &one, None));
    let joined = walk.request("there: it joins again", 0, JOIN, &join_with(group, &old, None, &[]));
    let generation = joined.generation_id;
    sync_assignment(walk, "there: it asks", group, (&old, generation), None);
    sync_assignment(walk, "there: it asks again", group, (&old, generation), None);
    let mut other = sync(SYNC, group, (&old, generation), None, &[]);
    other.protocol_name = Some("sticky".into());
    walk.request("there: by another protocol", 0, SYNC, &other);
    walk.request("there: it is heard of", 0, HEARTBEAT, &heartbeat(group, (&old, generation), None));
    walk.request("there: it commits", 0, 8, &commit(walk.topic_id, group, (&old, generation), &one, None));
    walk.request("there: it commits as of before", 0, 8, &commit(walk.topic_id, group, (&old, 1), &one, None));
    let other = [(TOPIC, 1, 1)];
    walk.request("there: as of before what it lost", 0, 8, &commit(walk.topic_id, group, (&old, 1), &other, None));
    walk.request("there: it commits as of later", 0, 8, &commit(walk.topic_id, group, (&old, 9), &one, None));
    walk.request(
        "there: the new one gets its share",
        0,
        CONSUMER_HEARTBEAT,
        &consumer_heartbeat(group, "new", generation),
    );
    describe_consumer_group(walk, "there: both have one", group);
    walk.request("there: the new one as a classic member", 0, HEARTBEAT, &heartbeat(group, ("new", generation), None));
    walk.request("there: the new one leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "new", -1));
    walk.request("there: the old one is called back", 0, HEARTBEAT, &heartbeat(group, (&old, generation), None));
    list(walk, "there: a classic group again");
    walk.request("there: it joins a third time", 0, JOIN, &join_with(group, &old, None, &[]));
    walk.request("there: it leaves", 0, 5, &leave(group, &[(&old, None)]));
}

fn cooperative(walk: &mut Walk) {
    let group = "cooperative";
    let old = classic(walk, group, None);
    walk.request("cooperative: a new member joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "new"));
    let joined =
        walk.request("cooperative: the old one keeps what it has", 0, JOIN, &join_with(group, &old, None, &[0, 1]));
    sync_assignment(walk, "cooperative: it gives up one", group, (&old, joined.generation_id), None);
    describe_consumer_group(walk, "cooperative: not yet", group);
    let request = heartbeat(group, (&old, joined.generation_id), None);
    walk.request("cooperative: it is called", 0, HEARTBEAT, &request);
    walk.request("cooperative: the new one waits", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "new", 2));
    let joined = walk.request("cooperative: it has given up one", 0, JOIN, &join_with(group, &old, None, &[0]));
    sync_assignment(walk, "cooperative: it has one", group, (&old, joined.generation_id), None);
    walk.request("cooperative: the new one has the other", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "new", 2));
    describe_consumer_group(walk, "cooperative: done", group);
    walk.request("cooperative: the old one leaves", 0, 5, &leave(group, &[(&old, None)]));
    describe_consumer_group(walk, "cooperative: without it", group);
    walk.request("cooperative: the new one leaves", 0, CONSUMER_HEARTBEAT, &consumer_heartbeat(group, "new", -1));
}

/// Waits out Kafka's limit of one assignment per group per second.
fn let_kafka_assign() {
    if std::env::var_os("GOATQ_ORACLE").is_some() {
        std::thread::sleep(Duration::from_millis(1_200));
    }
}

/// Joins with a broker-generated member id, which the transcript shows as `name` from then on.
fn join_as(walk: &mut Walk, label: &str, version: i16, request: &JoinGroupRequest, name: &str) -> JoinGroupResponse {
    let response = walk.connection.request(version, request);
    walk.names.push((response.member_id.to_string(), name.to_owned()));
    walk.record(label, 0, &response);
    response
}

fn classic_members_join_consumer_group(walk: &mut Walk) {
    let group = "newcomers";
    walk.request("newcomers: a consumer", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "new"));
    join_as(walk, "newcomers: a classic one", JOIN, &join_with(group, "", None, &[]), "<first>");
    let_kafka_assign();
    let id = "one";
    walk.request("newcomers: with an unknown id", 0, JOIN, &join_with(group, id, None, &[]));
    describe_consumer_group(walk, "newcomers: it waits", group);
    sync_assignment(walk, "newcomers: it asks", group, (id, 3), None);
    walk.request("newcomers: it is heard of", 0, HEARTBEAT, &heartbeat(group, (id, 3), None));
    walk.request(
        "newcomers: the consumer has to give up one",
        0,
        CONSUMER_HEARTBEAT,
        &consumer_heartbeat(group, "new", 2),
    );
    walk.request("newcomers: it has", 0, CONSUMER_HEARTBEAT, &heartbeat_owning(walk, group, "new", 2, &[0]));
    walk.request("newcomers: now it is called", 0, HEARTBEAT, &heartbeat(group, (id, 3), None));
    walk.request("newcomers: it joins again", 0, JOIN, &join_with(group, id, None, &[]));
    sync_assignment(walk, "newcomers: it gets the other", group, (id, 3), None);
    let_kafka_assign();
    let second = join_as(walk, "newcomers: in one step", 3, &join_with(group, "", None, &[]), "<second>").member_id;
    walk.request("newcomers: it leaves", 0, 5, &leave(group, &[(&second, None)]));
    let mut connect = join_with(group, "", None, &[]);
    connect.protocol_type = "connect".into();
    walk.request("newcomers: of another kind", 0, JOIN, &connect);
    walk.request("newcomers: without protocols", 0, JOIN, &join(group, "", None, &[]));
    walk.request("newcomers: with another assignor", 0, JOIN, &join(group, "", None, &["sticky"]));
    let mut malformed = join_with(group, "damaged", None, &[]);
    malformed.protocols[0].metadata = Bytes::from_static(b"\0\x01x");
    walk.request("newcomers: unreadable subscription", 0, JOIN, &malformed);
    describe_consumer_group(walk, "newcomers: at the end", group);
}

fn static_members(walk: &mut Walk) {
    let (group, name) = ("static", Some("i1"));
    let old = classic(walk, group, name);
    walk.request("static: comes back as a consumer", 0, CONSUMER_HEARTBEAT, &static_consumer_join(group, "new", "i1"));
    describe_consumer_group(walk, "static: in its place", group);
    walk.request("static: the one before", 0, HEARTBEAT, &heartbeat(group, (&old, 1), name));
    let back = join_as(walk, "static: and back", JOIN, &join_with(group, "", name, &[]), "<back>");
    sync_assignment(walk, "static: it has", group, (&back.member_id, back.generation_id), name);
    let list = ListGroupsRequest { types_filter: vec!["classic".into()], ..ListGroupsRequest::default() };
    walk.request("static: a classic group again", 0, 5, &list);
}

fn groups_that_cannot_upgrade(walk: &mut Walk) {
    let group = "others";
    let mut connect = join(group, "", Some("i"), &["range"]);
    connect.protocol_type = "connect".into();
    walk.request("others: connect", 0, JOIN, &connect);
    walk.request("others: a consumer joins", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "new"));
    let group = "unreadable";
    let joined = walk.request("others: joins", 0, JOIN, &join(group, "", Some("i"), &["range"]));
    let id = joined.member_id.to_string();
    walk.request("others: assigned", 0, SYNC, &sync(SYNC, group, (&id, 1), Some("i"), &[(&id, "mine")]));
    walk.request("others: a consumer joins what it cannot read", 0, CONSUMER_HEARTBEAT, &consumer_join(group, "new"));
}
