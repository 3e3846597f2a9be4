//! ConsumerGroupHeartbeat (68), versions 0-1: consumer group membership (KIP-848, KIP-1082).
//!
//! A regular expression matches the topics that its own member may describe, checked with each heartbeat. Kafka
//! resolves it for the whole group, with the permissions of whichever member triggers the refresh.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_auth::authorizer::PrincipalContext;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::{ConsumerHeartbeat, ConsumerLeave, HeartbeatResult, TopicFilter};
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, MemberAssignment,
};

use super::RequestContext;
use super::common::group_error::error_code;
use super::common::group_membership::{client_host, consumer_assignment, encode_partitions, group_settings};
use super::common::group_protocols::check_consumer;

/// Member epoch a static member sends to leave temporarily. Epoch -1 leaves permanently.
const LEAVE_GROUP_STATIC_MEMBER_EPOCH: i32 = -2;
/// First version in which members generate their own ids.
const CLIENT_MEMBER_ID_VERSION: i16 = 1;

pub(crate) async fn handle(
    cx: &RequestContext,
    mut request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if let Err((code, message)) = check_consumer(cx) {
        return error_response(code, &message);
    }
    let names = request.subscribed_topic_names.iter().flatten();
    let may_read = cx.check_group(AclOperation::Read, &request.group_id);
    let mut topic_checks = names.map(|name| cx.check_topic(AclOperation::Describe, name));
    if let Err(error) = may_read.and_then(|()| topic_checks.find(Result::is_err).unwrap_or(Ok(()))) {
        return error_response(error, error.name());
    }
    if let Err(message) = check(&request, cx.api_version) {
        return error_response(ErrorCode::InvalidRequest, message);
    }
    if request.member_id.is_empty() {
        request.member_id = cx.node.groups.new_member_id();
    }
    let member = request.member_id.clone();
    let result = if request.member_epoch < 0 { leave(cx, request).await } else { join_or_heartbeat(cx, request).await };
    match result {
        Ok(result) => ConsumerGroupHeartbeatResponse {
            member_id: Some(member),
            member_epoch: result.epoch,
            heartbeat_interval_ms: result.interval_ms,
            assignment: result
                .assignment
                .map(|assigned| MemberAssignment { topic_partitions: encode_partitions(assigned) }),
            ..ConsumerGroupHeartbeatResponse::default()
        },
        Err(error) => error_response(error_code(error), &error.to_string()),
    }
}

type HeartbeatOutcome = Result<HeartbeatResult, GroupError>;

async fn leave(cx: &RequestContext, request: ConsumerGroupHeartbeatRequest) -> HeartbeatOutcome {
    let returns = request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH;
    let group = request.group_id;
    let member = request.member_id;
    let instance = request.instance_id;
    cx.node.groups.consumer_leave(ConsumerLeave { group, member, instance, is_temporary: returns }).await
}

async fn join_or_heartbeat(cx: &RequestContext, request: ConsumerGroupHeartbeatRequest) -> HeartbeatOutcome {
    if let Some(pattern) = request.subscribed_topic_regex.clone().filter(|pattern| !pattern.is_empty()) {
        cx.node.groups.check_pattern(pattern, cx.node.clock.clone()).await?;
    }
    let image = cx.node.image();
    let owned = request.topic_partitions.map(|topics| {
        let topics = topics.into_iter().filter(|topic| !topic.partitions.is_empty());
        topics.map(|topic| (topic.topic_id, topic.partitions.into_iter().collect::<BTreeSet<_>>())).collect()
    });
    let heartbeat = ConsumerHeartbeat {
        timeouts: group_settings(cx, &request.group_id).consumers,
        assignment: consumer_assignment(cx, &request.group_id),
        group: request.group_id,
        member: request.member_id,
        epoch: request.member_epoch,
        instance: request.instance_id,
        rack: request.rack_id,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: client_host(cx),
        rebalance_timeout_ms: (request.rebalance_timeout_ms >= 0).then_some(request.rebalance_timeout_ms),
        topics: request.subscribed_topic_names,
        pattern: request.subscribed_topic_regex,
        describable: describable_topics(cx),
        assignor: request.server_assignor,
        classic: None,
        owned,
        image,
    };
    cx.node.groups.consumer_heartbeat(cx.holder(), heartbeat).await
}

/// Lets the coordinator check which topics the client may describe.
fn describable_topics(cx: &RequestContext) -> TopicFilter {
    let Some(access) = cx.authorizer().cloned() else { return TopicFilter::default() };
    let PrincipalContext { principal, groups, address } = cx.connection.principal_context();
    let principal = principal.to_owned();
    TopicFilter::new(move |topic| {
        let client = PrincipalContext { principal: &principal, groups: groups.clone(), address };
        access.allows(&client, AclOperation::Describe, ResourceType::Topic, topic)
    })
}

/// Runs the stateless request checks, in the same order as Kafka.
fn check(request: &ConsumerGroupHeartbeatRequest, version: i16) -> Result<(), &'static str> {
    let is_empty = |text: &Option<ByteString>| text.as_ref().is_some_and(|text| text.trim().is_empty());
    let joins = request.member_epoch == 0;
    if version >= CLIENT_MEMBER_ID_VERSION && request.member_id.trim().is_empty() {
        return Err("MemberId can't be empty.");
    }
    if request.group_id.trim().is_empty() {
        return Err("GroupId can't be empty.");
    }
    if is_empty(&request.instance_id) {
        return Err("InstanceId can't be empty.");
    }
    if is_empty(&request.rack_id) {
        return Err("RackId can't be empty.");
    }
    if !joins && request.member_id.trim().is_empty() {
        return Err("MemberId can't be empty.");
    }
    if request.member_epoch < LEAVE_GROUP_STATIC_MEMBER_EPOCH {
        return Err("MemberEpoch is invalid.");
    }
    if request.member_epoch == LEAVE_GROUP_STATIC_MEMBER_EPOCH && request.instance_id.is_none() {
        return Err("InstanceId can't be null.");
    }
    if joins && request.rebalance_timeout_ms < 0 {
        return Err("RebalanceTimeoutMs must be provided in first request.");
    }
    if joins && request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) {
        return Err("TopicPartitions must be empty when (re-)joining.");
    }
    if joins && request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() {
        return Err("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.");
    }
    Ok(())
}

fn error_response(error: ErrorCode, message: &str) -> ConsumerGroupHeartbeatResponse {
    let error_message = Some(message.to_owned().into());
    ConsumerGroupHeartbeatResponse { error_code: error.code(), error_message, ..Default::default() }
}
