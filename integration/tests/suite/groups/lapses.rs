//! Timeouts in classic groups: expired sessions, missed rebalances, unused member ids and members that rejoin.

use std::time::{Duration, Instant};

use goatq_protocol::message::heartbeat::HeartbeatRequest;
use goatq_protocol::message::join_group::{JoinGroupRequest, JoinGroupResponse};
use goatq_protocol::message::list_groups::ListGroupsRequest;
use goatq_protocol::message::sync_group::SyncGroupRequest;

use super::requests::{commit, describe, heartbeat, join, leave, sync};
use super::walk::{REBALANCE_IN_PROGRESS, TOPIC, Walk, prepare};
use super::wire::Connection;

/// The broker's default minimum session timeout.
const SESSION_MS: i32 = 6_000;
/// The rebalance timeout of members that are meant to miss it.
const REBALANCE_MS: i32 = 3_000;
const WAIT_TIMEOUT: Duration = Duration::from_secs(30);
const JOIN: i16 = 9;
const SYNC: i16 = 5;
const HEARTBEAT: i16 = 4;
const DESCRIBE: i16 = 6;

/// One group scenario, run on its own connection.
type Scenario = fn(&mut Walk);

/// Runs all scenarios in parallel, since they mostly wait.
pub(crate) fn walk(address: &str) -> String {
    let topic_id = prepare(&mut Connection::open(address));
    let scenarios: [Scenario; 8] = [
        missed_rebalance,
        leader_that_does_not_assign,
        expired_session,
        expired_static_session,
        unused_member_id,
        joins_of_a_stable_group,
        static_member_with_other_protocols,
        leaving_while_others_wait,
    ];
    std::thread::scope(|scope| {
        let spawn = |scenario: Scenario| {
            scope.spawn(move || {
                let mut walk = Walk::new(address, topic_id);
                scenario(&mut walk);
                walk.text()
            })
        };
        let handles: Vec<_> = scenarios.map(spawn).into_iter().collect();
        handles.into_iter().map(|scenario| scenario.join().unwrap()).collect()
    })
}

/// Builds a JoinGroup request with short timeouts.
fn short_join(group: &str, member: &str, instance: Option<&str>) -> JoinGroupRequest {
    let request = join(group, member, instance, &["range", "sticky"]);
    JoinGroupRequest { session_timeout_ms: SESSION_MS, rebalance_timeout_ms: REBALANCE_MS, ..request }
}

/// Obtains a new member id. It starts with `client`, so that members sort in a known order.
fn member_id(walk: &Walk, group: &str, client: &str) -> String {
    let mut connection = Connection::open_as(&walk.address, client);
    connection.request(JOIN, &short_join(group, "", None)).member_id.to_string()
}

/// Sends a JoinGroup request on a new connection, because it blocks until the other members join.
fn start_join(walk: &Walk, request: &JoinGroupRequest) -> Connection {
    let mut connection = Connection::open(&walk.address);
    connection.send(JOIN, request);
    connection
}

fn finish_join(connection: &mut Connection) -> JoinGroupResponse {
    connection.receive::<JoinGroupRequest>(JOIN)
}

/// Sends heartbeats until one returns `code`.
fn heartbeat_until(walk: &mut Walk, request: &HeartbeatRequest, code: i16) {
    let started = Instant::now();
    while walk.connection.request(HEARTBEAT, request).error_code != code {
        assert!(started.elapsed() < WAIT_TIMEOUT, "{request:?} never returned error {code}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn await_state(walk: &mut Walk, group: &str, state: &str) {
    let started = Instant::now();
    while &*walk.connection.request(DESCRIBE, &describe(&[group])).groups[0].group_state != state {
        assert!(started.elapsed() < WAIT_TIMEOUT, "{group} never reached state {state}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Creates a stable two-member group in generation 2. Returns the member ids, leader first.
fn stable_pair(walk: &mut Walk, group: &str) -> (String, String) {
    let one = member_id(walk, group, "one");
    walk.request(&format!("{group}: joins first"), 0, JOIN, &short_join(group, &one, None));
    walk.connection.request(SYNC, &sync(SYNC, group, (&one, 1), None, &[(&one, "A")]));
    let two = member_id(walk, group, "two");
    let mut other = start_join(walk, &short_join(group, &two, None));
    heartbeat_until(walk, &heartbeat(group, (&one, 1), None), REBALANCE_IN_PROGRESS);
    walk.request(&format!("{group}: joins again"), 0, JOIN, &short_join(group, &one, None));
    walk.record(&format!("{group}: joins second"), 0, &finish_join(&mut other));
    walk.request(
        &format!("{group}: assigns"),
        0,
        SYNC,
        &sync(SYNC, group, (&one, 2), None, &[(&one, "A"), (&two, "B")]),
    );
    walk.request(&format!("{group}: asks"), 0, SYNC, &sync(SYNC, group, (&two, 2), None, &[]));
    (one, two)
}

/// The second member does not rejoin when a third one joins.
fn missed_rebalance(walk: &mut Walk) {
    let group = "missed";
    let (one, two) = stable_pair(walk, group);
    let three = member_id(walk, group, "three");
    let mut third = start_join(walk, &short_join(group, &three, None));
    heartbeat_until(walk, &heartbeat(group, (&one, 2), None), REBALANCE_IN_PROGRESS);
    walk.request("missed: heartbeat of the second", 0, HEARTBEAT, &heartbeat(group, (&two, 2), None));
    let offsets = [(TOPIC, 0, 1)];
    walk.request("missed: commit of the second", 0, 9, &commit(walk.topic_id, group, (&two, 2), &offsets, None));
    let list = ListGroupsRequest { states_filter: vec!["preparingrebalance".into()], ..ListGroupsRequest::default() };
    let listed = walk.connection.request(5, &list).groups.iter().any(|one| &*one.group_id == group);
    assert!(listed, "the state filter is case-insensitive");
    walk.request("missed: first", 0, JOIN, &short_join(group, &one, None));
    walk.record("missed: third", 0, &finish_join(&mut third));
    walk.request("missed: late heartbeat", 0, HEARTBEAT, &heartbeat(group, (&two, 2), None));
    walk.request("missed: late commit", 0, 9, &commit(walk.topic_id, group, (&two, 2), &offsets, None));
    walk.request("missed: late sync", 0, SYNC, &sync(SYNC, group, (&two, 3), None, &[]));
    walk.request("missed: late join", 0, JOIN, &short_join(group, &two, None));
    walk.request("missed: heartbeat before the sync", 0, HEARTBEAT, &heartbeat(group, (&three, 3), None));
    walk.request("missed: commit before the sync", 0, 9, &commit(walk.topic_id, group, (&three, 3), &offsets, None));
    walk.request("missed: join before the sync", 0, JOIN, &short_join(group, &three, None));
    walk.request("missed: describe before the sync", 0, DESCRIBE, &describe(&[group]));
}

/// The leader joins but never sends an assignment.
fn leader_that_does_not_assign(walk: &mut Walk) {
    let group = "unassigned";
    let (one, two) = stable_pair(walk, group);
    let mut second = start_join(walk, &JoinGroupRequest { reason: Some("again".into()), ..changed_join(group, &two) });
    heartbeat_until(walk, &heartbeat(group, (&one, 2), None), REBALANCE_IN_PROGRESS);
    walk.request("unassigned: first", 0, JOIN, &short_join(group, &one, None));
    walk.record("unassigned: second", 0, &finish_join(&mut second));
    walk.request("unassigned: second waits", 0, SYNC, &sync(SYNC, group, (&two, 3), None, &[]));
    walk.request("unassigned: heartbeat of the second", 0, HEARTBEAT, &heartbeat(group, (&two, 3), None));
    walk.request("unassigned: heartbeat of the first", 0, HEARTBEAT, &heartbeat(group, (&one, 3), None));
    walk.request("unassigned: sync of the first", 0, SYNC, &sync(SYNC, group, (&one, 3), None, &[(&one, "A")]));
    walk.request("unassigned: second alone", 0, JOIN, &short_join(group, &two, None));
}

/// Builds a JoinGroup request with changed protocol metadata.
fn changed_join(group: &str, member: &str) -> JoinGroupRequest {
    let mut request = short_join(group, member, None);
    request.protocols[0].metadata = vec![0, 1, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff].into();
    request
}

fn expired_session(walk: &mut Walk) {
    let group = "expired";
    let one = member_id(walk, group, "one");
    walk.request("expired: join", 0, JOIN, &short_join(group, &one, None));
    walk.request("expired: sync", 0, SYNC, &sync(SYNC, group, (&one, 1), None, &[(&one, "A")]));
    await_state(walk, group, "Empty");
    walk.request("expired: heartbeat", 0, HEARTBEAT, &heartbeat(group, (&one, 1), None));
    walk.request("expired: commit", 0, 9, &commit(walk.topic_id, group, (&one, 1), &[(TOPIC, 0, 1)], None));
    walk.request("expired: join with the id", 0, JOIN, &short_join(group, &one, None));
    walk.request("expired: leave", 0, 5, &leave(group, &[(&one, None)]));
    walk.request("expired: describe", 0, DESCRIBE, &describe(&[group]));
    let new_id = member_id(walk, group, "again");
    walk.request("expired: rejoin", 0, JOIN, &short_join(group, &new_id, None));
}

fn expired_static_session(walk: &mut Walk) {
    let group = "expired-static";
    let one = walk.request("static: join", 0, JOIN, &short_join(group, "", Some("i1"))).member_id.to_string();
    walk.request("static: sync", 0, SYNC, &sync(SYNC, group, (&one, 1), Some("i1"), &[(&one, "A")]));
    await_state(walk, group, "Empty");
    walk.request("static: heartbeat", 0, HEARTBEAT, &heartbeat(group, (&one, 1), Some("i1")));
    walk.request("static: join with the id", 0, JOIN, &short_join(group, &one, Some("i1")));
    walk.request("static: leave", 0, 5, &leave(group, &[("", Some("i1"))]));
    walk.request("static: rejoin", 0, JOIN, &short_join(group, "", Some("i1")));
}

/// A client obtains a member id but does not join with it.
fn unused_member_id(walk: &mut Walk) {
    let group = "unused";
    let (one, two) = (member_id(walk, group, "one"), member_id(walk, group, "two"));
    walk.request("unused: heartbeat", 0, HEARTBEAT, &heartbeat(group, (&one, 0), None));
    walk.request("unused: sync", 0, SYNC, &sync(SYNC, group, (&one, 0), None, &[]));
    walk.request("unused: commit", 0, 9, &commit(walk.topic_id, group, (&one, 0), &[(TOPIC, 0, 1)], None));
    walk.request("unused: leave", 0, 5, &leave(group, &[(&two, None), (&two, None)]));
    walk.request("unused: join after leaving", 0, JOIN, &short_join(group, &two, None));
    std::thread::sleep(Duration::from_millis(SESSION_MS as u64 + 500));
    walk.request("unused: join after the session", 0, JOIN, &short_join(group, &one, None));
    walk.request("unused: describe", 0, DESCRIBE, &describe(&[group]));
}

fn joins_of_a_stable_group(walk: &mut Walk) {
    let group = "stable";
    let (one, two) = stable_pair(walk, group);
    walk.request("stable: follower joins again", 0, JOIN, &short_join(group, &two, None));
    walk.request("stable: it asks", 0, SYNC, &sync(SYNC, group, (&two, 2), None, &[]));
    let mut first = start_join(walk, &short_join(group, &one, None));
    heartbeat_until(walk, &heartbeat(group, (&two, 2), None), REBALANCE_IN_PROGRESS);
    walk.request("stable: after the leader has joined again", 0, JOIN, &short_join(group, &two, None));
    walk.record("stable: leader joins again", 0, &finish_join(&mut first));
    let mut follower = Connection::open(&walk.address);
    follower.send(SYNC, &sync(SYNC, group, (&two, 3), None, &[]));
    walk.request("stable: assigned to strangers", 0, SYNC, &sync(SYNC, group, (&one, 3), None, &[("who", "A")]));
    walk.record("stable: the member left out", 0, &follower.receive::<SyncGroupRequest>(SYNC));
    walk.request("stable: sync of the past", 0, SYNC, &sync(SYNC, group, (&two, 2), None, &[]));
}

fn static_member_with_other_protocols(walk: &mut Walk) {
    let group = "turned";
    let one = walk.request("turned: join", 0, JOIN, &short_join(group, "", Some("i1"))).member_id.to_string();
    walk.request("turned: sync", 0, SYNC, &sync(SYNC, group, (&one, 1), Some("i1"), &[(&one, "A")]));
    let mut request = short_join(group, "", Some("i1"));
    request.protocols.remove(0);
    let new_id = walk.request("turned: returns with another protocol", 0, JOIN, &request).member_id.to_string();
    walk.request("turned: heartbeat of the past", 0, HEARTBEAT, &heartbeat(group, (&one, 1), Some("i1")));
    walk.request("turned: commit of the past", 0, 9, &commit(walk.topic_id, group, (&one, 1), &[(TOPIC, 0, 1)], None));
    walk.request("turned: leave of the past", 0, 5, &leave(group, &[(&one, Some("i1"))]));
    walk.request("turned: describe", 0, DESCRIBE, &describe(&[group]));
    walk.request("turned: leaves by its instance", 0, 5, &leave(group, &[("", Some("i1")), (&new_id, None)]));
}

/// The second member leaves while the first is waiting for it to rejoin.
fn leaving_while_others_wait(walk: &mut Walk) {
    let group = "left";
    let (one, two) = stable_pair(walk, group);
    let mut first = start_join(walk, &short_join(group, &one, None));
    heartbeat_until(walk, &heartbeat(group, (&two, 2), None), REBALANCE_IN_PROGRESS);
    walk.request("left: second", 0, 5, &leave(group, &[(&two, None), (&two, None), ("who", None)]));
    walk.record("left: first", 0, &finish_join(&mut first));
    walk.request("left: sync", 0, SYNC, &sync(SYNC, group, (&one, 3), None, &[(&one, "A")]));
    walk.request("left: describe", 0, DESCRIBE, &describe(&[group]));
}
