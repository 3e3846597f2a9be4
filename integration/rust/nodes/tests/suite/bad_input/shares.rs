//! Invalid share group requests (KIP-932): heartbeats, share sessions and acknowledgements.

use std::time::Duration;

use goatq_protocol::Uuid;
use goatq_protocol::message::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch, ShareAcknowledgeRequest,
};
use goatq_protocol::message::share_fetch::{ShareFetchPartition, ShareFetchRequest, ShareFetchTopic};
use goatq_protocol::message::share_group_heartbeat::ShareGroupHeartbeatRequest;

use super::peer::{Observed, Peer, TestBroker};
use super::{Row, row};

const MEMBER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

pub(crate) const ROWS: &[Row] = &[
    row("an empty share group id", |b| send_heartbeat(b, "", MEMBER, 0), "42 INVALID_REQUEST"),
    row("an empty member id", |b| send_heartbeat(b, "g", "", 0), "42 INVALID_REQUEST"),
    row("a member id that is too long", |b| send_heartbeat(b, "g", &"x".repeat(37), 0), "42 INVALID_REQUEST"),
    row("an invalid member epoch", |b| send_heartbeat(b, "g", MEMBER, -2), "42 INVALID_REQUEST"),
    row("a join without a subscription", join_without_subscription, "42 INVALID_REQUEST"),
    row("an unknown group", |b| send_heartbeat(b, "absent", MEMBER, 5), "69 GROUP_ID_NOT_FOUND"),
    row("an unknown member", unknown_member, "25 UNKNOWN_MEMBER_ID"),
    row("a future member epoch", wrong_epoch, "110 FENCED_MEMBER_EPOCH"),
    row("an unknown share session", |b| fetch(&mut connect(b), b, 3, None), "122 SHARE_SESSION_NOT_FOUND"),
    row("a future share session epoch", future_session_epoch, "123 INVALID_SHARE_SESSION_EPOCH"),
    row(
        "acknowledgements in the first fetch of a share session",
        |b| fetch(&mut connect(b), b, 0, Some((0, 0, 1))),
        "42 INVALID_REQUEST",
    ),
    row("an unknown topic id", unknown_topic, "100 UNKNOWN_TOPIC_ID").kafka("-1 UNKNOWN_SERVER_ERROR"),
    row(
        "a partition that is not assigned in the group",
        |b| fetch(&mut connect(b), b, 0, None),
        "15 COORDINATOR_NOT_AVAILABLE",
    )
    .kafka("-1 UNKNOWN_SERVER_ERROR"),
    row(
        "ShareAcknowledge at epoch 0 without a share session",
        |b| acknowledge(&mut connect(b), b, 0, (0, 0, 1)),
        "123 INVALID_SHARE_SESSION_EPOCH",
    ),
    row(
        "ShareAcknowledge at epoch 1 without a share session",
        |b| acknowledge(&mut connect(b), b, 1, (0, 0, 1)),
        "122 SHARE_SESSION_NOT_FOUND",
    ),
    row("a record below the group's start offset", |b| acknowledge_in_session(b, (0, 0, 1)), "0 NONE"),
    row(
        "a record that was never acquired",
        |b| acknowledge_in_session(b, (1 << 40, 1 << 40, 1)),
        "121 INVALID_RECORD_STATE",
    ),
    row("a last offset below the first offset", |b| acknowledge_in_session(b, (5, 4, 1)), "42 INVALID_REQUEST"),
    row("an unknown acknowledge type", |b| acknowledge_in_session(b, (0, 0, 9)), "42 INVALID_REQUEST"),
    row("RENEW in a version that does not support it", |b| acknowledge_in_session(b, (0, 0, 4)), "42 INVALID_REQUEST"),
];

fn connect(bench: &TestBroker) -> Peer {
    bench.connect()
}

fn group(bench: &TestBroker) -> String {
    bench.topic("sharers")
}

fn heartbeat(group: &str, member: &str, member_epoch: i32) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        member_epoch,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["absent".into()]),
        ..ShareGroupHeartbeatRequest::default()
    }
}

fn send_heartbeat(bench: &TestBroker, group: &str, member: &str, epoch: i32) -> anyhow::Result<Observed> {
    Ok(Observed::Error(bench.request(&heartbeat(group, member, epoch), 1)?.error_code))
}

fn join_without_subscription(bench: &TestBroker) -> anyhow::Result<Observed> {
    let request = ShareGroupHeartbeatRequest { subscribed_topic_names: None, ..heartbeat("g", MEMBER, 0) };
    Ok(Observed::Error(bench.request(&request, 1)?.error_code))
}

fn unknown_member(bench: &TestBroker) -> anyhow::Result<Observed> {
    send_heartbeat(bench, &group(bench), MEMBER, 0)?;
    send_heartbeat(bench, &group(bench), "AAAAAAAAAAAAAAAAAAAAAg", 1)
}

fn wrong_epoch(bench: &TestBroker) -> anyhow::Result<Observed> {
    send_heartbeat(bench, &group(bench), MEMBER, 0)?;
    send_heartbeat(bench, &group(bench), MEMBER, 77)
}

fn batch((first_offset, last_offset, kind): (i64, i64, i8)) -> AcknowledgementBatch {
    AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![kind] }
}

fn request(bench: &TestBroker, topic_id: Uuid, epoch: i32, ack: Option<(i64, i64, i8)>) -> ShareFetchRequest {
    let acknowledgement_batches = ack.into_iter().map(batch).collect();
    let partition = ShareFetchPartition { partition_index: 0, acknowledgement_batches };
    ShareFetchRequest {
        group_id: Some(group(bench).into()),
        member_id: Some(MEMBER.into()),
        share_session_epoch: epoch,
        max_wait_ms: 500,
        min_bytes: 1,
        max_records: 10,
        batch_size: 10,
        topics: vec![ShareFetchTopic { topic_id, partitions: vec![partition] }],
        ..ShareFetchRequest::default()
    }
}

/// Sends a ShareFetch. Returns the top-level error if there is one, otherwise the partition's.
fn fetch(peer: &mut Peer, bench: &TestBroker, epoch: i32, ack: Option<(i64, i64, i8)>) -> anyhow::Result<Observed> {
    send_fetch(peer, &request(bench, bench.topic_id("plain"), epoch, ack))
}

fn send_fetch(peer: &mut Peer, request: &ShareFetchRequest) -> anyhow::Result<Observed> {
    let Some(response) = peer.request(request, 1)? else { return Ok(Observed::Closed) };
    let partition = response.responses.iter().flat_map(|topic| &topic.partitions).next();
    let partition_error = partition.map_or(0, |partition| partition.error_code);
    Ok(Observed::Error(if response.error_code == 0 { partition_error } else { response.error_code }))
}

fn future_session_epoch(bench: &TestBroker) -> anyhow::Result<Observed> {
    let mut peer = bench.connect();
    fetch(&mut peer, bench, 0, None)?;
    fetch(&mut peer, bench, 5, None)
}

fn unknown_topic(bench: &TestBroker) -> anyhow::Result<Observed> {
    send_fetch(&mut bench.connect(), &request(bench, Uuid::from_u128(0x1234_5678_9abc), 0, None))
}

fn acknowledge(peer: &mut Peer, bench: &TestBroker, epoch: i32, ack: (i64, i64, i8)) -> anyhow::Result<Observed> {
    let partition = AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch(ack)] };
    let topic = AcknowledgeTopic { topic_id: bench.topic_id("plain"), partitions: vec![partition] };
    let request = ShareAcknowledgeRequest {
        group_id: Some(group(bench).into()),
        member_id: Some(MEMBER.into()),
        share_session_epoch: epoch,
        topics: vec![topic],
        ..ShareAcknowledgeRequest::default()
    };
    let Some(response) = peer.request(&request, 1)? else { return Ok(Observed::Closed) };
    let partition = response.responses.iter().flat_map(|topic| &topic.partitions).next();
    let partition_error = partition.map_or(0, |partition| partition.error_code);
    Ok(Observed::Error(if response.error_code == 0 { partition_error } else { response.error_code }))
}

/// Joins the group and waits until the partition is assigned.
fn join_group(bench: &TestBroker) -> anyhow::Result<()> {
    let topics = Some(vec![bench.topic("plain").into()]);
    let mut request =
        ShareGroupHeartbeatRequest { subscribed_topic_names: topics, ..heartbeat(&group(bench), MEMBER, 0) };
    for _ in 0..100 {
        let response = bench.request(&request, 1)?;
        anyhow::ensure!(response.error_code == 0, "{response:?}");
        if response.assignment.is_some_and(|assigned| !assigned.topic_partitions.is_empty()) {
            return Ok(());
        }
        request = heartbeat(&group(bench), MEMBER, response.member_epoch);
        std::thread::sleep(Duration::from_millis(100));
    }
    anyhow::bail!("no partition was assigned")
}

/// Sends an acknowledgement within a valid share session.
fn acknowledge_in_session(bench: &TestBroker, ack: (i64, i64, i8)) -> anyhow::Result<Observed> {
    join_group(bench)?;
    let mut peer = bench.connect();
    fetch(&mut peer, bench, 0, None)?;
    acknowledge(&mut peer, bench, 1, ack)
}
