//! Streams groups (KIP-1071).

use anyhow::Result;
use bytestring::ByteString;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::streams_group_heartbeat::{
    CopartitionGroup, Endpoint, KeyValue, Subtopology, TaskIds, TopicInfo, Topology,
};
use goatq_protocol::message::{
    ListGroupsRequest, StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest as Heartbeat,
    StreamsGroupTopologyDescriptionUpdateRequest,
};

use super::consumer;
use super::fixture::{Fixture, Identity};
use crate::{ADMIN, Client, Operation, Permission, Sequence};

const LEAVE: i32 = -1;
const MISSING_INTERNAL_TOPICS: i8 = 3;

fn reading(id: &str, topics: &[&ByteString]) -> Subtopology {
    let source_topics = topics.iter().copied().cloned().collect();
    Subtopology { subtopology_id: id.into(), source_topics, ..Default::default() }
}

fn join(fixture: &Fixture, member: &str, subtopologies: Vec<Subtopology>) -> Heartbeat {
    let request = Heartbeat {
        rebalance_timeout_ms: 300_000,
        topology: Some(Topology { epoch: 1, subtopologies }),
        process_id: Some(member.into()),
        client_tags: Some(vec![KeyValue { key: "zone".into(), value: "east".into() }]),
        ..heartbeat(fixture, member, 0)
    };
    owning(Vec::new(), request)
}

fn heartbeat(fixture: &Fixture, member: &str, member_epoch: i32) -> Heartbeat {
    let (group_id, member_id) = (fixture.group.clone(), member.into());
    Heartbeat { group_id, member_id, member_epoch, endpoint_information_epoch: -1, ..Default::default() }
}

fn owning(active: Vec<TaskIds>, request: Heartbeat) -> Heartbeat {
    Heartbeat { active_tasks: Some(active), standby_tasks: Some(Vec::new()), warmup_tasks: Some(Vec::new()), ..request }
}

fn describe(fixture: &Fixture, client: Client) -> Result<()> {
    let seq = fixture.seq;
    let request = StreamsGroupDescribeRequest {
        group_ids: vec![fixture.group_id()],
        include_authorized_operations: seq.chance(50),
        ..Default::default()
    };
    seq.check(client, &request)
}

/// Two members share either one task, whose offsets they commit, or two tasks, which they hand over.
pub(super) fn heartbeats(seq: &Sequence) -> Result<()> {
    let fixture = Fixture::new(seq)?;
    let source = if seq.chance(50) { fixture.topics[0].clone() } else { seq.create_topic("two", 2, &[])? };
    let mut members = ["a", "b"].map(|id| Identity { id: id.into(), instance: None, epoch: 0 });
    for _ in 0..150 {
        // A lone member takes the free tasks first. The servers break a tie between two idle members differently.
        if let [Identity { epoch: 0, .. }, lone] | [lone, Identity { epoch: 0, .. }] = &mut members
            && lone.epoch > 0
        {
            lone.epoch = seq.send(ADMIN, 0, &heartbeat(&fixture, &lone.id, lone.epoch))?.member_epoch;
        }
        let member = &mut members[seq.range(0..2)];
        let join = join(&fixture, &member.id, vec![reading("0", &[&source.name])]);
        match seq.range(0..40) {
            0..18 => member_heartbeat(&fixture, member, join)?,
            18..22 => invalid_heartbeat(&fixture, join)?,
            22..26 => describe(&fixture, fixture.client())?,
            26 => fixture.classic_heartbeat(member.clone())?,
            27 if member.epoch > 0 => seq.check(ADMIN, &consumer::join(&fixture, member))?,
            28 => fixture.delete_groups()?,
            29 => {
                seq.check(ADMIN, &ListGroupsRequest { types_filter: vec!["Streams".into()], ..Default::default() })?
            }
            30..32 => fixture.probe(&Identity::outsider())?,
            _ => fixture.probe(member)?,
        }
    }
    members.iter().try_for_each(|member| seq.check(ADMIN, &heartbeat(&fixture, &member.id, LEAVE)))?;
    fixture.finish()?;
    let (group_id, member_id) = (fixture.group.clone(), "a".into());
    seq.check(ADMIN, &StreamsGroupTopologyDescriptionUpdateRequest { group_id, member_id, ..Default::default() })
}

fn member_heartbeat(fixture: &Fixture, member: &mut Identity, join: Heartbeat) -> Result<()> {
    let (seq, current) = (fixture.seq, member.epoch);
    let epoch = if seq.chance(75) { current } else { seq.pick(&[0, LEAVE, LEAVE, current - 1, current + 1]) };
    let mut request = match epoch {
        0 => join,
        // Reporting no tasks acknowledges any revocation.
        _ if seq.chance(50) => owning(Vec::new(), heartbeat(fixture, &member.id, epoch)),
        _ => heartbeat(fixture, &member.id, epoch),
    };
    request.rack_id = seq.chance(10).then(|| seq.pick(&["east", "west"]).into());
    request.shutdown_application = current > 0 && seq.chance(3);
    let response = seq
        .request(fixture.client(), seq.version::<Heartbeat>(), &request)
        .case("reports other tasks", epoch > 0 && request.active_tasks.is_some())
        .send()?;
    if response.error_code == ErrorCode::None.code() {
        member.epoch = response.member_epoch.max(0);
    }
    Ok(())
}

fn invalid_heartbeat(fixture: &Fixture, mut request: Heartbeat) -> Result<()> {
    let seq = fixture.seq;
    let (blank, valid) = (seq.pick(&["", " "]).into(), reading("0", &[&fixture.topics[0].name]));
    let topology = |subtopology| Some(Topology { epoch: 1, subtopologies: vec![subtopology] });
    match seq.range(0..12) {
        0 => request.group_id = blank,
        1 => request.member_id = blank,
        2 => request.instance_id = Some(blank),
        3 => request.rack_id = Some(blank),
        4 => request.member_epoch = seq.pick(&[1, -2, -3, i32::MIN]),
        5 => request.rebalance_timeout_ms = -1,
        6 => request.topology = None,
        7 => request.standby_tasks = seq.chance(50).then(|| vec![TaskIds::default()]),
        8 => request.topology = topology(reading("0", &[&seq.pick(&["", "a b", "__consumer_offsets"]).into()])),
        9 => request.topology = topology(Subtopology { source_topic_regex: vec![".*".into()], ..valid }),
        10 => {
            let changelog = TopicInfo { name: seq.name("changelog"), partitions: 1, ..Default::default() };
            request.topology = topology(Subtopology { state_changelog_topics: vec![changelog], ..valid });
        }
        _ => request = Heartbeat { group_id: seq.name("absent"), ..heartbeat(fixture, "a", seq.pick(&[1, LEAVE])) },
    }
    seq.check(fixture.client(), &request)
}

/// Draws a topology that repartitions one topic, may join it with another, and keeps a store.
fn draw_topology(fixture: &Fixture) -> Vec<Subtopology> {
    let seq = fixture.seq;
    let [one, three] = fixture.topics.each_ref().map(|topic| &topic.name);
    let [first, second] = seq.pick(&[[one, three], [three, one]]);
    let internal = |suffix: &str, partitions| TopicInfo {
        name: format!("{}-{suffix}", fixture.group).into(),
        partitions,
        replication_factor: seq.pick(&[0, 1]),
        topic_configs: vec![KeyValue { key: "cleanup.policy".into(), value: "compact".into() }],
    };
    let repartition = internal("repartition", seq.pick(&[0, 0, 2, 3]));
    let mut upstream = reading("0", &[seq.mostly(first, &[&fixture.missing.name])]);
    upstream.repartition_sink_topics = seq.mostly(vec![repartition.name.clone()], &[Vec::new()]);
    let mut downstream = reading("1", &[second][..seq.range(0..2)]);
    downstream.repartition_source_topics.push(repartition);
    downstream.state_changelog_topics.push(internal("changelog", 0));
    if !downstream.source_topics.is_empty() && seq.chance(70) {
        let both =
            CopartitionGroup { source_topics: vec![0], repartition_source_topics: vec![0], ..Default::default() };
        downstream.copartition_groups.push(both);
    }
    vec![upstream, downstream]
}

/// Joins with topologies that need internal topics, first as a user who may not create them.
pub(super) fn topologies(seq: &Sequence) -> Result<()> {
    let mut fixture = Fixture::new(seq)?;
    let reader = seq.user(&[
        Permission::group(&seq.name(""), Operation::Read).prefixed(),
        Permission::topic(&seq.name(""), Operation::Read).prefixed(),
    ])?;
    for round in 0..4 {
        fixture.group = seq.name(&format!("app-{round}"));
        let topology = draw_topology(&fixture);
        let request = join(&fixture, "a", topology.clone());
        let joined = seq.send(reader, seq.version::<Heartbeat>(), &request)?;
        describe(&fixture, reader)?;
        if joined.status.iter().flatten().any(|status| status.status_code == MISSING_INTERNAL_TOPICS) {
            seq.check(ADMIN, &request)?;
            for topic in topology[1].repartition_source_topics.iter().chain(&topology[1].state_changelog_topics) {
                seq.await_partitions(&topic.name, 1)?;
            }
            seq.await_metadata()?;
            let user_endpoint = Some(Endpoint { host: "localhost".into(), port: 7070 });
            let epoch = seq.send(reader, 0, &Heartbeat { user_endpoint, ..request })?.member_epoch;
            describe(&fixture, reader)?;
            let unknown = TaskIds { subtopology_id: seq.pick(&["0", "9"]).into(), partitions: vec![3] };
            seq.check(reader, &owning(vec![unknown], heartbeat(&fixture, "a", epoch)))?;
            // Another topology is rejected, unless it has an older epoch.
            let mut other = join(&fixture, "a", topology[..1].to_vec());
            other.topology.iter_mut().for_each(|topology| topology.epoch = seq.range(0..3));
            seq.request(reader, seq.version::<Heartbeat>(), &other).case("rejoins without endpoint", true).check()?;
        }
        seq.check(reader, &heartbeat(&fixture, "a", LEAVE))?;
        describe(&fixture, reader)?;
        fixture.finish()?;
    }
    Ok(())
}
