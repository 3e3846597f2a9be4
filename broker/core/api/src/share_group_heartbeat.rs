//! ShareGroupHeartbeat (76), version 1: share group membership (KIP-932).
//!
//! The share coordinator must initialize partitions before they are assigned. Kafka therefore returns a new member's
//! assignment on its second heartbeat, five seconds later. In goatQ the first heartbeat waits for initialization.

use bytestring::ByteString;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::HeartbeatResult;
use goatq_coordinator::group::share::request::{
    ShareGroupRequest, ShareGroupResponse, ShareHeartbeat, ShareHeartbeatResult, UninitializedPartitions,
};
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::MemberAssignment;
use goatq_protocol::message::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use goatq_runtime::telemetry::log_limiter::log_limited;

use super::RequestContext;
use super::common::group_error::error_code;
use super::common::group_membership::{client_host, encode_partitions, group_settings, share_assignment};
use super::common::share_group::{is_valid_member_id, share_groups_enabled};
use super::common::share_states::{delete_state, initialize_subscribed};

/// Member epoch sent to leave the group.
const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;

pub(crate) async fn handle(cx: &RequestContext, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    if !share_groups_enabled(cx) {
        return error_response(
            ErrorCode::UnsupportedVersion,
            "share.version is 0; raise it with kafka-features.sh to enable share groups",
        );
    }
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return error_response(error, error.name());
    }
    if !is_valid_member_id(&request.member_id) {
        return error_response(ErrorCode::InvalidRequest, "Invalid member id in the request.");
    }
    let mut names = request.subscribed_topic_names.iter().flatten();
    if let Err(error) = names.try_for_each(|name| cx.check_topic(AclOperation::Describe, name)) {
        return error_response(error, error.name());
    }
    if let Err(message) = check(&request) {
        return error_response(ErrorCode::InvalidRequest, message);
    }
    let member = request.member_id.clone();
    let result = if request.member_epoch == LEAVE_GROUP_MEMBER_EPOCH {
        leave(cx, request).await
    } else {
        join_or_heartbeat(cx, request).await
    };
    match result {
        Ok(HeartbeatResult { epoch, interval_ms, assignment }) => ShareGroupHeartbeatResponse {
            member_id: Some(member),
            member_epoch: epoch,
            heartbeat_interval_ms: interval_ms,
            assignment: assignment.map(|assigned| MemberAssignment { topic_partitions: encode_partitions(assigned) }),
            ..ShareGroupHeartbeatResponse::default()
        },
        Err(error) => error_response(error_code(error), &error.to_string()),
    }
}

async fn leave(cx: &RequestContext, request: ShareGroupHeartbeatRequest) -> Result<HeartbeatResult, GroupError> {
    let group = request.group_id;
    let member = request.member_id;
    match cx.node.groups.share(&group.clone(), ShareGroupRequest::Leave { group, member }).await? {
        ShareGroupResponse::Heartbeat(result) => Ok(result.result),
        _ => Err(GroupError::Unexpected),
    }
}

async fn join_or_heartbeat(
    cx: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> Result<HeartbeatResult, GroupError> {
    let group = request.group_id;
    let heartbeat = ShareHeartbeat {
        group: group.clone(),
        member: request.member_id,
        epoch: request.member_epoch,
        rack: request.rack_id,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: client_host(cx),
        topics: request.subscribed_topic_names,
        timeouts: group_settings(cx, &group).sharers,
        assignment: share_assignment(cx, &group),
        image: cx.node.image(),
    };
    let ShareHeartbeatResult { result, missing } = send_heartbeat(cx, heartbeat.clone()).await?;
    if missing.partitions.is_empty() || !initialize_missing(cx, &group, missing).await {
        return Ok(result);
    }
    // Heartbeat again to pick up the newly initialized partitions. The first heartbeat already joined the group.
    let follow_up = ShareHeartbeat { epoch: result.epoch, image: cx.node.image(), ..heartbeat };
    let has_assignment = result.assignment.is_some();
    let ShareHeartbeatResult { result, .. } =
        send_heartbeat(cx, ShareHeartbeat { topics: follow_up.topics.clone().filter(|_| has_assignment), ..follow_up })
            .await?;
    Ok(result)
}

async fn send_heartbeat(cx: &RequestContext, heartbeat: ShareHeartbeat) -> Result<ShareHeartbeatResult, GroupError> {
    let group = heartbeat.group.clone();
    match cx.node.groups.share_for(cx.holder(), &group, ShareGroupRequest::Heartbeat(heartbeat)).await? {
        ShareGroupResponse::Heartbeat(result) => Ok(result),
        _ => Err(GroupError::Unexpected),
    }
}

/// Initializes the missing partitions on the share coordinator and returns whether any succeeded. The others are
/// retried on the next heartbeat.
async fn initialize_missing(cx: &RequestContext, group: &ByteString, missing: UninitializedPartitions) -> bool {
    let stale = missing.partitions.iter().filter(|(topic, _)| missing.stale.contains(*topic));
    let stale = stale.map(|(topic, all)| (*topic, all.clone())).collect();
    if !delete_state(cx, group, &stale).await.is_empty() {
        return false;
    }
    match initialize_subscribed(cx, group, &missing).await {
        Ok(gained) => gained,
        Err(error) => {
            log_limited!(cx.node.log_limiter, warn, %group, %error, "failed to initialize share group partitions; retrying on the next heartbeat");
            false
        }
    }
}

/// Runs the stateless request checks, in the same order as Kafka.
fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    if request.member_id.trim().is_empty() {
        return Err("MemberId can't be empty.");
    }
    if request.group_id.trim().is_empty() {
        return Err("GroupId can't be empty.");
    }
    if request.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) {
        return Err("RackId can't be empty.");
    }
    if request.member_epoch == 0 && request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) {
        return Err("SubscribedTopicNames must be set in first request.");
    }
    if request.member_epoch < LEAVE_GROUP_MEMBER_EPOCH {
        return Err("MemberEpoch is invalid.");
    }
    Ok(())
}

fn error_response(error: ErrorCode, message: &str) -> ShareGroupHeartbeatResponse {
    let error_message = Some(message.to_owned().into());
    ShareGroupHeartbeatResponse { error_code: error.code(), error_message, ..Default::default() }
}
