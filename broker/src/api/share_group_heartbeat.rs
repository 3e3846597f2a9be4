//! ShareGroupHeartbeat (76), version 1: share group membership (KIP-932).
//!
//! The share coordinator must initialize partitions before they are assigned. Kafka therefore returns a new member's
//! assignment on its second heartbeat, five seconds later. In goatQ the first heartbeat waits for initialization.

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::consumer_group_heartbeat::MemberAssignment;
use goatq_protocol::message::share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use super::RequestContext;
use super::group_error::error_code;
use super::group_membership::{client_host, encode_partitions, group_settings};
use super::share_group::{is_valid_member_id, share_groups_enabled};
use super::share_states::{Beginning, begin, forget};
use crate::coordinator::group::consumer::places;
use crate::coordinator::group::error::GroupError;
use crate::coordinator::group::request::Heard;
use crate::coordinator::group::share::request::{
    Missing, ShareGroupRequest, ShareGroupResponse, ShareHeard, ShareHeartbeat,
};

/// Member epoch sent to leave the group.
const LEAVES: i32 = -1;

pub(crate) async fn handle(cx: &RequestContext, request: ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse {
    if !share_groups_enabled(cx) {
        return refused(
            ErrorCode::UnsupportedVersion,
            "share.version is 0; raise it with kafka-features.sh to enable share groups",
        );
    }
    if let Err(error) = cx.check_group(AclOperation::Read, &request.group_id) {
        return refused(error, error.name());
    }
    if !is_valid_member_id(&request.member_id) {
        return refused(ErrorCode::InvalidRequest, "Invalid member id in the request.");
    }
    let mut names = request.subscribed_topic_names.iter().flatten();
    if let Err(error) = names.try_for_each(|name| cx.check_topic(AclOperation::Describe, name)) {
        return refused(error, error.name());
    }
    if let Err(why) = check(&request) {
        return refused(ErrorCode::InvalidRequest, why);
    }
    let member = request.member_id.clone();
    let heard = if request.member_epoch == LEAVES { leave(cx, request).await } else { stay(cx, request).await };
    match heard {
        Ok(Heard { epoch, interval_ms, assignment }) => ShareGroupHeartbeatResponse {
            member_id: Some(member),
            member_epoch: epoch,
            heartbeat_interval_ms: interval_ms,
            assignment: assignment.map(|assigned| MemberAssignment { topic_partitions: encode_partitions(assigned) }),
            ..ShareGroupHeartbeatResponse::default()
        },
        Err(error) => refused(error_code(error), &error.to_string()),
    }
}

async fn leave(cx: &RequestContext, request: ShareGroupHeartbeatRequest) -> Result<Heard, GroupError> {
    let (group, member) = (request.group_id, request.member_id);
    match cx.node.groups.share(&group.clone(), ShareGroupRequest::Leave { group, member }).await? {
        ShareGroupResponse::Heard(heard) => Ok(heard.heard),
        _ => Err(GroupError::Unexpected),
    }
}

async fn stay(cx: &RequestContext, request: ShareGroupHeartbeatRequest) -> Result<Heard, GroupError> {
    let group = request.group_id;
    let heartbeat = ShareHeartbeat {
        group: group.clone(),
        member: request.member_id,
        epoch: request.member_epoch,
        rack: request.rack_id,
        client_id: cx.client_id.clone().unwrap_or_default(),
        client_host: client_host(cx),
        topics: request.subscribed_topic_names,
        times: group_settings(cx, &group).sharers,
        image: cx.node.image(),
    };
    let ShareHeard { heard, missing } = beat(cx, heartbeat.clone()).await?;
    if missing.partitions.is_empty() || !complete(cx, &group, missing).await {
        return Ok(heard);
    }
    // Heartbeat again to pick up the newly initialized partitions. The first heartbeat already joined the group.
    let again = ShareHeartbeat { epoch: heard.epoch, image: cx.node.image(), ..heartbeat };
    let tells = heard.assignment.is_some();
    let ShareHeard { heard, .. } =
        beat(cx, ShareHeartbeat { topics: again.topics.clone().filter(|_| tells), ..again }).await?;
    Ok(heard)
}

async fn beat(cx: &RequestContext, heartbeat: ShareHeartbeat) -> Result<ShareHeard, GroupError> {
    let group = heartbeat.group.clone();
    match cx.node.groups.share(&group, ShareGroupRequest::Heartbeat(heartbeat)).await? {
        ShareGroupResponse::Heard(heard) => Ok(heard),
        _ => Err(GroupError::Unexpected),
    }
}

/// Initializes the missing partitions on the share coordinator and returns whether any succeeded. The others are
/// retried on the next heartbeat.
async fn complete(cx: &RequestContext, group: &ByteString, missing: Missing) -> bool {
    let stale = missing.partitions.iter().filter(|(topic, _)| missing.stale.contains(*topic));
    let stale = stale.map(|(topic, all)| (*topic, all.clone())).collect();
    if !forget(cx, group, &stale).await.is_empty() {
        return false;
    }
    let all = places(&missing.partitions).map(|(topic, partition)| (topic, partition, -1));
    match begin(cx, Beginning { group, epoch: missing.epoch, partitions: all.collect() }).await {
        Ok(outcomes) => outcomes.iter().any(|(.., outcome)| outcome.is_ok()),
        Err(error) => {
            tracing::warn!(%group, %error, "failed to initialize share group partitions; retrying on the next heartbeat");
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
    if request.member_epoch < LEAVES {
        return Err("MemberEpoch is invalid.");
    }
    Ok(())
}

fn refused(error: ErrorCode, why: &str) -> ShareGroupHeartbeatResponse {
    let error_message = Some(why.to_owned().into());
    ShareGroupHeartbeatResponse { error_code: error.code(), error_message, ..Default::default() }
}
