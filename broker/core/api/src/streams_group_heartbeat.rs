//! StreamsGroupHeartbeat (88), versions 0-1: streams group membership (KIP-1071, KIP-1331).
//!
//! The handler creates missing internal topics with the member's permissions. Unlike Kafka it waits for the result, so
//! the same response reports a failure. `docs/reference/compatibility.md` lists the other differences.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::group::streams::StreamsSettings;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::group::streams::request::{
    StatusCode, StreamsHeartbeat, StreamsRequest, StreamsResponse, summarize,
};
use goatq_coordinator::group::streams::{STATIC_LEAVE_EPOCH, topology};
use goatq_metadata::image::{AclOperation, ConfigResource};
use goatq_metadata::topic_name;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::streams_group_heartbeat::{
    KeyValue, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicInfo, Topology,
};

use super::common::group_membership::client_host;
use super::common::streams_group::{call, check_access, check_size};
use super::common::submit::{WireError, refusal};
use super::{RequestContext, create_topics};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> StreamsGroupHeartbeatResponse {
    heartbeat(cx, request).await.unwrap_or_else(|(code, message)| StreamsGroupHeartbeatResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..StreamsGroupHeartbeatResponse::default()
    })
}

async fn heartbeat(
    cx: &RequestContext,
    request: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, WireError> {
    check_access(cx, AclOperation::Read, &request.group_id)?;
    check_size(cx, ErrorCode::InvalidRequest)?;
    request.topology.iter().try_for_each(|topology| check_topics(cx, topology))?;
    check_fields(&request).map_err(|message| (ErrorCode::InvalidRequest, message.into()))?;
    request.topology.iter().try_for_each(topology::validate).map_err(invalid_topology)?;

    let group = request.group_id.clone();
    let image = cx.node.image();
    let overrides = image.config(&ConfigResource::group(&*group));
    let settings = cx.node.config.with_layers(|layers| StreamsSettings::build(overrides, layers));
    let client_id = cx.client_id.clone().unwrap_or_default();
    let client_host = client_host(cx);
    let heartbeat = StreamsHeartbeat { request, version: cx.api_version, client_id, client_host, settings, image };
    match call(cx, &group, StreamsRequest::Heartbeat(Box::new(heartbeat))).await? {
        StreamsResponse::Heartbeat { mut response, missing_topics } => {
            if !missing_topics.is_empty() {
                create_internal_topics(cx, missing_topics, &mut response).await;
            }
            Ok(*response)
        }
        _ => Err(refusal(ErrorCode::UnknownServerError)),
    }
}

fn invalid_topology(message: String) -> WireError {
    (ErrorCode::StreamsInvalidTopology, message.into())
}

/// Checks that the topology's topics have valid names and that the client may describe them.
fn check_topics(cx: &RequestContext, topology: &Topology) -> Result<(), WireError> {
    let names: BTreeSet<_> = topology.subtopologies.iter().flat_map(topology::all_topics).collect();
    for name in &names {
        if InternalTopic::from_name(name).is_some() {
            return Err(invalid_topology(format!("A topology cannot use the broker's internal topic {name}.")));
        }
        if topic_name::check(name).is_err() {
            return Err(invalid_topology(format!("The topology has the invalid topic name '{name:.255}'.")));
        }
    }
    names.into_iter().try_for_each(|name| {
        let denied = |code| (code, format!("The topology needs the Describe permission on topic {name}.").into());
        cx.check_topic(AclOperation::Describe, name).map_err(denied)
    })
}

fn check_fields(request: &StreamsGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_blank = |text: &ByteString| text.trim().is_empty();
    let epoch = request.member_epoch;
    let joins = request.member_epoch == 0;
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let mut subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let faults = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (request.instance_id.as_ref().is_some_and(is_blank), "InstanceId can't be empty."),
        (request.rack_id.as_ref().is_some_and(is_blank), "RackId can't be empty."),
        (epoch < STATIC_LEAVE_EPOCH, "MemberEpoch must be at least -2."),
        (epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none(), "MemberEpoch -2 needs an InstanceId."),
        (joins && request.rebalance_timeout_ms < 0, "A joining member must send RebalanceTimeoutMs."),
        (joins != request.topology.is_some(), "A member must send its topology when it joins, and only then."),
        (
            joins && !tasks.iter().all(|tasks| tasks.as_ref().is_some_and(Vec::is_empty)),
            "A joining member must send empty task lists.",
        ),
        (
            tasks.iter().any(|tasks| tasks.is_some() != request.active_tasks.is_some()),
            "A member must send all three task lists or none.",
        ),
        (
            subtopologies.any(|subtopology| !subtopology.source_topic_regex.is_empty()),
            "Streams groups do not support source topic patterns. Name the topics or use group.protocol=classic.",
        ),
    ];
    faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| Err(message))
}

/// Creates the topics as if the member had sent CreateTopics, and adds failures to the response's status.
async fn create_internal_topics(
    cx: &RequestContext,
    topics: Vec<TopicInfo>,
    response: &mut StreamsGroupHeartbeatResponse,
) {
    let config = |config: KeyValue| CreatableTopicConfig { name: config.key, value: Some(config.value) };
    let topics = topics.into_iter().map(|topic| CreatableTopic {
        name: topic.name,
        num_partitions: topic.partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        assignments: Vec::new(),
        configs: topic.topic_configs.into_iter().map(config).collect(),
    });
    let timeout_ms = response.heartbeat_interval_ms;
    let request = CreateTopicsRequest { topics: topics.collect(), timeout_ms, validate_only: false };
    let results = create_topics::handle(cx, request).await.topics.into_iter();
    let failures = summarize(results.filter_map(|topic| match ErrorCode::from_code(topic.error_code)? {
        ErrorCode::None | ErrorCode::TopicAlreadyExists => None,
        ErrorCode::TopicAuthorizationFailed => Some(format!("{} (needs the Create permission)", topic.name)),
        _ => Some(format!("{} ({})", topic.name, topic.error_message.unwrap_or_default())),
    }));
    for status in response.status.iter_mut().flatten() {
        if status.status_code == StatusCode::MissingInternalTopics as i8 && !failures.is_empty() {
            status.status_detail = format!("{}; creation failed: {failures}", status.status_detail).into();
        }
    }
}
