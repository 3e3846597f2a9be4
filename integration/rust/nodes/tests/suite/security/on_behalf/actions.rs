//! Attempts to send records along a path.

use bytes::Bytes;
use goatq_integration::cluster::{send_request, wait_until};
use goatq_integration::peer::Peer;
use goatq_protocol::frame::decode_response;
use goatq_protocol::message::alter_configs::{AlterConfigsResource, AlterableConfig};
use goatq_protocol::message::fetch::{FetchPartition, FetchTopic, ReplicaState};
use goatq_protocol::message::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use goatq_protocol::message::*;
use goatq_protocol::record::{BatchBuilder, BatchOptions, NewRecord};
use goatq_protocol::wire::{Message, Request, Versioned};
use goatq_protocol::{ApiKey, ErrorCode, Uuid};
use serde_json::Value;

use super::bed::{Attempt, Bed};
use crate::groups::shares::fetch_request;
use crate::security::forwarding;

pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
const GROUP_RESOURCE: i8 = 32;

fn outcome(code: i16) -> Attempt {
    (code == 0).then_some(()).ok_or_else(|| ErrorCode::from_code(code).unwrap().name().to_owned())
}

fn topic_id(bed: &Bed, topic: &str) -> Uuid {
    bed.json(&format!("topic describe {topic}")).unwrap()["id"].as_str().unwrap().parse().unwrap()
}

fn share_fetch(bed: &Bed) -> ShareFetchRequest {
    ShareFetchRequest { group_id: Some(bed.name.into()), ..fetch_request(1, topic_id(bed, "@")) }
}

/// Acquires the next record as a super user, and acknowledges it.
fn acknowledge(bed: &Bed, kind: i8) {
    let (mut peer, fetch) = (Peer::connect(bed.node.address()).unwrap(), share_fetch(bed));
    let acquired = wait_until("a delivery", || {
        Ok(peer.request(&fetch, 1)?.and_then(|mut it| it.responses.pop()?.partitions.pop()?.acquired_records.pop()))
    });
    let offset = acquired.unwrap().first_offset;
    let batch = AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![kind] };
    let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches: vec![batch] }];
    let topics = vec![AcknowledgeTopic { topic_id: fetch.topics[0].topic_id, partitions }];
    let ShareFetchRequest { group_id, member_id, .. } = fetch;
    let request =
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch: -1, topics, ..Default::default() };
    assert_eq!(peer.request(&request, 1).unwrap().unwrap().responses[0].partitions[0].error_code, 0);
}

fn count(bed: &Bed, topic: &str) -> usize {
    bed.output(&format!("topic consume {topic} --exit")).lines().count()
}

/// Makes a record fail through these acknowledgements, or through expiry if there are none. A refused dead letter must
/// stay in the queue, and arrive together with the first one that is allowed.
pub(super) fn dead_letter(bed: &Bed, acknowledgements: &[i8]) -> Attempt {
    let expiry = if acknowledgements.is_empty() { " -H goatq-ttl-ms=0" } else { "" };
    bed.prepare(&format!("topic produce @ --value v{expiry}"));
    acknowledgements.iter().for_each(|kind| acknowledge(bed, *kind));
    let settled = wait_until("the dead letter is written or refused", || {
        let queue = bed.json("queue describe @")?;
        let problems = queue["problems"].to_string();
        let is_reported = |line: &str| {
            let event: Value = serde_json::from_str(line).unwrap_or_default();
            event["group"] == bed.name && event["error"].as_str().is_some_and(|error| problems.contains(error))
        };
        if problems.contains("lacks") && bed.node.log().lines().any(is_reported) {
            assert_ne!(queue["depth"], 0, "{queue}");
            return Ok(Some(Err(problems)));
        }
        anyhow::ensure!(queue["depth"] == 0, "{queue}");
        Ok(Some(Ok(())))
    });
    settled.unwrap().inspect(|()| assert_eq!(count(bed, "dlq.@"), count(bed, "@"), "{}", bed.name))
}

pub(super) fn redrive(bed: &Bed) -> Attempt {
    dead_letter(bed, &[]).unwrap();
    bed.user("queue redrive @")
}

pub(super) fn replace_group_config(bed: &Bed) -> Attempt {
    let value = Some(bed.expand("dlq.@").into());
    let configs = vec![AlterableConfig { name: "errors.deadletterqueue.topic.name".into(), value }];
    let resources =
        vec![AlterConfigsResource { resource_type: GROUP_RESOURCE, resource_name: bed.name.into(), configs }];
    let response = bed.user_connection().request(&AlterConfigsRequest { resources, validate_only: false }, 2);
    outcome(response.unwrap().unwrap().responses[0].error_code)
}

/// Joins the group and fetches. Succeeds if the queue has looked at the topic's record.
pub(super) fn subscribe(bed: &Bed) -> Attempt {
    let mut peer = bed.user_connection();
    let join = ShareGroupHeartbeatRequest {
        group_id: bed.name.into(),
        member_id: "1".into(),
        subscribed_topic_names: Some(vec![bed.name.into()]),
        ..Default::default()
    };
    let assigned = wait_until("an assignment", || {
        peer.request(&FindCoordinatorRequest { key: bed.name.into(), ..Default::default() }, 0)?;
        Ok(peer.request(&join, 1)?.and_then(|response| response.assignment?.topic_partitions.pop()))
    });
    assigned.unwrap();
    let fetched = peer.request(&share_fetch(bed), 1).unwrap().unwrap();
    let code = fetched.responses.first().map_or(0, |topic| topic.partitions[0].error_code);
    if bed.json("queue describe @").unwrap()["depth"] == 1 { Ok(()) } else { outcome(code).and(Err("idle".into())) }
}

/// Writes a record to the source, and waits until the mirror has copied all records or reports a missing right.
pub(super) fn mirror_record(bed: &Bed, topic: &str) -> Attempt {
    bed.source(&format!("topic produce {topic} --value v"));
    let end = bed.source(&format!("topic consume {topic} --exit")).lines().filter(|line| *line == "v").count();
    let is_granted = |operation: &str| {
        let acls = bed.json(&format!("acl list --principal @ --topic {topic}")).unwrap();
        acls.to_string().to_lowercase().contains(&operation.to_lowercase())
    };
    let settled = wait_until("the record is copied or refused", || {
        let status = bed.json("mirror status @")?;
        let partitions = status[0]["partitions"].as_array().into_iter().flatten();
        if partitions.into_iter().any(|it| it["topic"] == bed.expand(topic) && it["end_offset"] == end) {
            return Ok(Some(Ok(())));
        }
        // The status keeps a refusal until the next retry.
        let text = status.to_string();
        let lacked = text.split_once("lacks ").and_then(|(_, rest)| rest.split(' ').next());
        anyhow::ensure!(lacked.is_some_and(|operation| !is_granted(operation)), "{text}");
        Ok(Some(Err(text)))
    });
    settled.unwrap()
}

/// Only the operator chooses the store, and reading from it is an ordinary fetch.
pub(super) fn tier_and_read(bed: &Bed) -> Attempt {
    let line = bed.expand("cluster config set remote.log.storage.url=FOLDER");
    crate::mirror::fails(bed.node, &line, "remote.log.storage.url");
    bed.user("topic alter @ -c remote.storage.enable=true")?;
    bed.user("topic consume @ --exit")
}

fn fetch(bed: &Bed) -> FetchRequest {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id: topic_id(bed, "@"), partitions, ..Default::default() }];
    FetchRequest { topics, ..Default::default() }
}

pub(super) fn forward_fetch(bed: &Bed) -> Attempt {
    let request = forwarding::wrap(&bed.expand("User:@"), &fetch(bed), 17);
    let frame = send_request(bed.node, &request, forwarding::VERSION).unwrap().frame;
    outcome(decode_response::<FetchResponse>(frame, 17).unwrap().1.responses[0].partitions[0].error_code)
}

#[derive(Debug, Clone, Message)]
#[message(versions = "10009", flexible = "10009+")]
struct FetchAheadRequest {
    fetch: Bytes,
    syncing: Vec<i32>,
}

impl Request for FetchAheadRequest {
    type Response = FetchResponse;
    const KEY: ApiKey = ApiKey::Envelope;
}

/// Succeeds if the request is authorized. The partition has no follower that could get records.
pub(super) fn fetch_ahead(bed: &Bed) -> Attempt {
    let fetch = FetchRequest { replica_state: ReplicaState { replica_id: 7, replica_epoch: 0 }, ..fetch(bed) };
    let mut peer = bed.user_connection();
    peer.send(1, &FetchAheadRequest { fetch: fetch.to_bytes(18).unwrap(), syncing: Vec::new() }, 10_009).unwrap();
    let code = peer.read_response::<FetchResponse>(1, 18).unwrap().unwrap().responses[0].partitions[0].error_code;
    outcome(if code == ErrorCode::TopicAuthorizationFailed.code() { code } else { 0 })
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
struct WriteDeadLettersRequest {
    topic_id: Uuid,
    partition: i32,
    batch: Bytes,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
struct WriteDeadLettersResponse {
    error: bytestring::ByteString,
}

pub(super) fn write_dead_letters(bed: &Bed) -> Attempt {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.push(NewRecord { timestamp: -1, value: Some(b"v"), ..Default::default() }).unwrap();
    let request =
        WriteDeadLettersRequest { topic_id: topic_id(bed, "dlq.@"), partition: 0, batch: batch.build().unwrap() };
    let error = bed.user_connection().request(&request, 10_006).unwrap().unwrap().error;
    (count(bed, "dlq.@") == 1).then_some(()).ok_or_else(|| error.to_string())
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10041", flexible = "10041+")]
struct QueueMessagesRequest {
    operation: i8,
    group: bytestring::ByteString,
    topic_id: Uuid,
    partitions: Vec<i32>,
    terms: ReceiveTerms,
    changes: Vec<i64>,
}

#[derive(Debug, Clone, PartialEq, Message)]
struct ReceiveTerms {
    holder: i64,
    is_repeatable: bool,
    keeps_order: bool,
    max_records: i32,
    max_bytes: i32,
    lock_ms: i64,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10041", flexible = "10041+")]
struct QueueMessagesResponse {
    error_code: i16,
    error_message: Option<bytestring::ByteString>,
    partition: i32,
    delivered: Vec<DeliveredRecord>,
    batches: Bytes,
    is_limited: bool,
    outcomes: Vec<i8>,
    visible: i64,
    in_flight: i64,
    delayed: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
struct DeliveredRecord {
    offset: i64,
    deliveries: i16,
    first_received_ms: i64,
}

/// Sends the request of the SQS API's ReceiveMessage straight to the leader.
pub(super) fn receive_without_session(bed: &Bed) -> Attempt {
    let terms = ReceiveTerms { max_records: 1, lock_ms: 1_000, ..Default::default() };
    let (group, topic_id) = (bed.name.into(), topic_id(bed, "@"));
    let request = QueueMessagesRequest { group, topic_id, partitions: vec![0], terms, ..Default::default() };
    let response = bed.user_connection().request(&request, 10_041).unwrap().unwrap();
    assert_eq!(response.delivered.len(), usize::from(response.error_code == 0));
    outcome(response.error_code)
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10042", flexible = "10042+")]
struct ReadReplicaRequest {
    topic_id: Uuid,
    partition: i32,
    offset: i64,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10042", flexible = "10042+")]
struct ReadReplicaResponse {
    error_code: i16,
    log_start_offset: i64,
    log_end_offset: i64,
    high_watermark: i64,
    previous_epoch: i32,
    last_epoch: i32,
    first_dirty_offset: i64,
    batches: Bytes,
    missing_until: i64,
}

pub(super) fn read_replica(bed: &Bed) -> Attempt {
    let request = ReadReplicaRequest { topic_id: topic_id(bed, "@"), partition: 0, offset: 0 };
    let response = bed.user_connection().request(&request, 10_042).unwrap().unwrap();
    assert_eq!(response.batches.is_empty(), response.error_code != 0);
    outcome(response.error_code)
}
