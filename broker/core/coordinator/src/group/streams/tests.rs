//! A streams application on one shard, and the rules that the differential test cannot compare with Kafka 4.3.1.

mod assignor;
mod chaos;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use goatq_config::group::streams::StreamsSettings;
use goatq_metadata::image::MetadataImage;
use goatq_protocol::message::streams_group_heartbeat::{Endpoint, Subtopology, TopicInfo, Topology};
use goatq_protocol::message::{StreamsGroupHeartbeatRequest as Request, StreamsGroupHeartbeatResponse as Response};

use super::{STATIC_LEAVE_EPOCH, StreamsGroup};
use crate::group::error::GroupError;
use crate::group::request::streams::{StatusCode, StreamsError, StreamsHeartbeat, StreamsRequest, StreamsResponse};
use crate::group::request::{GroupRequest, GroupResponse};
use crate::group::shard::GroupShard;
use crate::group::state::streams::{Tasks, encode};
use crate::group::tests::retention::{assert_retention_starts_now, shard_with_offset};
use crate::group::tests::{TIMEOUTS, check_replay, metadata, rules, shard};
use crate::runtime::testing::TestShard;

const REBALANCE_TIMEOUT_MS: u16 = 20_000;

/// Counts topic `t` into changelog `u`. The first letter of a member id names its process.
struct App {
    shard: TestShard<GroupShard>,
    settings: StreamsSettings,
    image: Arc<MetadataImage>,
    /// The epoch and tasks that each member believes it has.
    members: BTreeMap<String, (i32, Tasks)>,
}

impl App {
    fn new(partitions: i32, standby_replicas: usize) -> Self {
        let settings = StreamsSettings {
            timeouts: TIMEOUTS,
            initial_rebalance_delay: Duration::ZERO,
            assignment_interval_ms: 0,
            offloads_assignor: false,
            task_offset_interval_ms: 60_000,
            acceptable_recovery_lag: 10_000,
            standby_replicas,
            rack_aware_tags: Vec::new(),
            max_members: 6,
        };
        let image = metadata(&[("t".into(), partitions), ("u".into(), partitions)], 1);
        Self { shard: shard(rules()), settings, image, members: BTreeMap::new() }
    }

    fn group(&self) -> &StreamsGroup {
        &self.shard.machine().streams["app"]
    }

    fn request(&self, member: &str) -> Request {
        let (member_epoch, tasks) = self.members.get(member).cloned().unwrap_or_default();
        let subtopology = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            state_changelog_topics: vec![TopicInfo { name: "u".into(), ..Default::default() }],
            ..Default::default()
        };
        Request {
            group_id: "app".into(),
            member_id: member.into(),
            member_epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS.into(),
            topology: (member_epoch == 0).then(|| Topology { epoch: 0, subtopologies: vec![subtopology] }),
            active_tasks: Some(encode(&tasks.active)),
            standby_tasks: Some(encode(&tasks.standby)),
            process_id: Some(member[..1].into()),
            user_endpoint: Some(Endpoint { host: member[..1].into(), port: 1 }),
            ..Default::default()
        }
    }

    /// Sends a heartbeat whose response the member never sees.
    fn call(&mut self, request: Request) -> Result<Response, StreamsError> {
        let (settings, image) = (self.settings.clone(), self.image.clone());
        let (client_id, client_host) = Default::default();
        let heartbeat = Box::new(StreamsHeartbeat { request, version: 1, client_id, client_host, settings, image });
        let mut pending = self.shard.call(GroupRequest::Streams(StreamsRequest::Heartbeat(heartbeat)));
        match pending.try_recv().unwrap().map_err(GroupError::from)? {
            GroupResponse::Streams(Ok(StreamsResponse::Heartbeat { response, .. })) => Ok(*response),
            GroupResponse::Streams(Err(error)) => Err(error),
            other => panic!("unexpected response {other:?}"),
        }
    }

    /// Sends the member's next heartbeat with changes, and applies the response.
    fn send(&mut self, member: &str, change: impl FnOnce(&mut Request)) -> Result<Response, StreamsError> {
        let mut request = self.request(member);
        change(&mut request);
        let result = self.call(request);
        match &result {
            Ok(response) if response.member_epoch > 0 => {
                let (epoch, tasks) = self.members.entry(member.into()).or_default();
                *epoch = response.member_epoch;
                if let (Some(active), Some(standby)) = (&response.active_tasks, &response.standby_tasks) {
                    *tasks = Tasks::decode(active, standby);
                }
            }
            Err(StreamsError::Group(GroupError::Unexpected)) => {}
            _ => drop(self.members.remove(member)),
        }
        result
    }

    fn heartbeat(&mut self, member: &str) -> Response {
        self.send(member, |_| {}).unwrap()
    }

    fn leave(&mut self, member: &str) {
        self.send(member, |request| request.member_epoch = -1).unwrap();
    }

    fn converge(&mut self, members: &[&str]) {
        for member in members.repeat(5) {
            drop(self.send(member, |_| {}));
            self.shard.run_jobs();
        }
        assert_eq!(self.group().state(), "Stable");
        assert!(members.iter().all(|member| self.members[*member].1 == *self.group().target(member)));
        check_replay(&self.shard);
    }

    fn task_counts(&self, member: &str) -> (usize, usize) {
        let (_, tasks) = &self.members[member];
        (tasks.active.len(), tasks.standby.len())
    }
}

fn has_status(response: &Response, code: StatusCode) -> bool {
    response.status.iter().flatten().any(|status| status.status_code == code as i8)
}

#[test]
fn a_standby_is_promoted_in_one_heartbeat() {
    let mut app = App::new(4, 1);
    app.converge(&["a", "b"]);
    assert_eq!(app.task_counts("b"), (2, 2));
    app.leave("a");
    app.heartbeat("b");
    assert_eq!(app.task_counts("b"), (4, 0));
}

#[test]
fn a_revoked_task_returns_after_its_revocation_is_acknowledged() {
    let mut app = App::new(2, 0);
    ["a", "b", "a"].iter().for_each(|member| drop(app.heartbeat(member)));
    app.leave("b");
    assert_eq!(app.heartbeat("a").active_tasks, None);
    app.heartbeat("a");
    assert_eq!(app.task_counts("a"), (2, 0));
}

#[test]
fn added_standbys_follow_a_repeated_assignment() {
    let mut app = App::new(4, 0);
    app.converge(&["a", "b"]);
    app.settings.standby_replicas = 1;
    app.settings.assignment_interval_ms = 1_000;
    let repeated = app.send("a", |request| request.active_tasks = Some(Vec::new())).unwrap();
    assert_eq!(repeated.standby_tasks, Some(Vec::new()));
    app.shard.advance(Duration::from_secs(1));
    app.converge(&["a", "b"]);
    assert_eq!(["a", "b"].map(|member| app.task_counts(member)), [(2, 2); 2]);
}

#[test]
fn settings_delay_and_change_the_assignment() {
    let mut app = App::new(4, 0);
    (app.settings.initial_rebalance_delay, app.settings.assignment_interval_ms) = (Duration::from_secs(3), 1_000);
    assert!(["a", "b"].iter().all(|member| has_status(&app.heartbeat(member), StatusCode::AssignmentDelayed)));
    app.shard.advance(Duration::from_secs(3));
    app.heartbeat("a");
    assert_eq!(app.task_counts("a"), (2, 0));
    (app.settings.standby_replicas, app.settings.rack_aware_tags) = (1, vec!["zone".into()]);
    assert!(has_status(&app.heartbeat("a"), StatusCode::AssignmentDelayed));
    app.shard.advance(Duration::from_secs(1));
    assert!(has_status(&app.heartbeat("a"), StatusCode::MissingClientTags));
    assert_eq!(app.task_counts("a"), (2, 2));
    app.settings.max_members = 2;
    assert_eq!(app.send("c", |_| {}), Err(GroupError::GroupFull.into()));
}

#[test]
fn a_static_member_keeps_its_tasks_across_a_restart() {
    let mut app = App::new(4, 0);
    let with_epoch = |epoch| move |it: &mut Request| (it.instance_id, it.member_epoch) = (Some("pod".into()), epoch);
    app.send("a", with_epoch(0)).unwrap();
    app.converge(&["a", "b"]);
    let (epoch, tasks) = app.members["a"].clone();
    assert_eq!(app.send("c", with_epoch(0)), Err(GroupError::UnreleasedInstance.into()));
    app.send("a", with_epoch(STATIC_LEAVE_EPOCH)).unwrap();
    assert_eq!(app.heartbeat("b").active_tasks, None);
    app.shard.reload();
    app.send("c", with_epoch(0)).unwrap();
    assert_eq!((app.heartbeat("b").active_tasks, &app.members["c"].1), (None, &tasks));
    assert_eq!(app.send("a", with_epoch(epoch)), Err(GroupError::FencedInstance.into()));
}

#[test]
fn a_shutdown_request_ends_when_all_static_members_have_left() {
    let mut app = App::new(2, 0);
    // Returns whether the member must shut down. Its instance id is its first letter.
    let mut send = |member: &str, epoch: Option<i32>, shutdown_application| {
        let response = app.send(member, |request| {
            request.instance_id = Some(member[..1].into());
            request.member_epoch = epoch.unwrap_or(request.member_epoch);
            request.shutdown_application = shutdown_application;
        });
        has_status(&response.unwrap(), StatusCode::ShutdownApplication)
    };
    let leave = Some(STATIC_LEAVE_EPOCH);
    assert!(!send("a1", None, false) && !send("b1", None, false));
    send("a1", leave, true);
    assert!(send("a2", None, false), "b1 has not stopped yet");
    assert!(send("b1", None, false));
    send("a2", leave, false);
    send("b1", leave, false);
    assert!(!send("a3", None, false) && !send("b2", None, false) && !send("a3", None, false));
}

#[test]
fn timeouts_remove_members_and_then_the_group() {
    let mut app = App::new(4, 0);
    ["a", "b", "a"].iter().for_each(|member| drop(app.heartbeat(member)));
    app.shard.reload();
    app.shard.advance(Duration::from_millis(REBALANCE_TIMEOUT_MS.into()));
    assert_eq!(app.send("a", |_| {}), Err(GroupError::UnknownMember.into()));
    app.converge(&["b"]);
    app.shard.advance(TIMEOUTS.session_timeout);
    assert_eq!(app.group().state(), "Empty");
    app.shard.advance(rules().expiry_interval);
    assert!(app.shard.machine().streams.is_empty() && app.shard.machine().streams_volatile.is_empty());
    check_replay(&app.shard);
}

#[test]
fn offset_retention_counts_from_when_the_last_member_leaves() {
    let mut app = App { shard: shard_with_offset("app"), ..App::new(1, 0) };
    app.heartbeat("a");
    app.shard.advance(Duration::from_secs(1));
    app.send("a", |request| request.member_epoch = -1).unwrap();
    assert_retention_starts_now(app.shard);
}

#[test]
fn only_an_empty_group_accepts_another_topology() {
    let mut app = App::new(4, 0);
    let stateless = |it: &mut Request| it.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics.clear();
    app.heartbeat("a");
    assert!(matches!(app.send("b", stateless), Err(StreamsError::InvalidRequest(_))));
    app.leave("a");
    app.send("b", stateless).unwrap();
    assert_eq!(app.task_counts("b"), (4, 0));
}

#[test]
fn tasks_follow_the_partition_count() {
    let mut app = App::new(2, 0);
    app.heartbeat("a");
    app.image = metadata(&[("t".into(), 3), ("u".into(), 2)], 2);
    assert!(has_status(&app.heartbeat("a"), StatusCode::IncorrectlyPartitionedTopics));
    assert_eq!((app.group().state(), app.task_counts("a")), ("NotReady", (0, 0)));
    app.image = metadata(&[("t".into(), 3), ("u".into(), 3)], 3);
    app.converge(&["a"]);
    assert_eq!(app.task_counts("a"), (3, 0));
}

#[test]
fn endpoints_are_sent_when_they_change_and_a_new_coordinator_requests_the_description() {
    let mut app = App::new(3, 0);
    app.converge(&["a1", "a2", "b"]);
    let first = app.heartbeat("b");
    let entries = first.partitions_by_user_endpoint.unwrap();
    assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.active_partitions[0].partitions.len())), [2, 1]);
    let echo = |request: &mut Request| request.endpoint_information_epoch = first.endpoint_information_epoch;
    app.shard.reload();
    let second = app.send("b", echo).unwrap();
    assert_eq!(second.partitions_by_user_endpoint, None);
    assert_eq!((first.topology_description_required, second.topology_description_required), (false, true));
    app.leave("a1");
    assert!(app.send("b", echo).unwrap().partitions_by_user_endpoint.is_some());
}

#[test]
fn malformed_topologies_are_rejected() {
    let faults: [fn(&mut Vec<Subtopology>); 4] = [
        |all| all.push(all[0].clone()),
        |all| all[0].source_topics.clear(),
        |all| all[0].source_topics.resize(10_001, "t".into()),
        |all| all[0].copartition_groups.push_mut(Default::default()).source_topics.push(1),
    ];
    for fault in faults {
        let mut topology = App::new(1, 0).request("a").topology.unwrap();
        assert_eq!(super::topology::validate(&topology), Ok(()));
        fault(&mut topology.subtopologies);
        assert!(super::topology::validate(&topology).is_err());
    }
}
