//! ShareAcknowledge (79), versions 1-2: acknowledges records acquired by a share group member (KIP-932, KIP-1222).

use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::share_acknowledge::{
    AcknowledgedPartition, AcknowledgedTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use goatq_queues::session::{FINAL, SessionError};

use super::RequestContext;
use super::common::acknowledgements::{Acknowledger, PartitionAckResult, PartitionAcks, acknowledge, needs_no_session};
use super::common::group_membership::group_settings;
use super::common::share_group::{is_valid_member_id, share_groups_enabled};
use super::common::share_response::{current_leader, lock_timeout_ms, null_group_error, session_error};
use super::common::submit::{WireError, error_fields, refusal};

pub(crate) async fn handle(cx: &RequestContext, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse {
    process(cx, request).await.unwrap_or_else(|(code, message)| ShareAcknowledgeResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..ShareAcknowledgeResponse::default()
    })
}

async fn process(cx: &RequestContext, request: ShareAcknowledgeRequest) -> Result<ShareAcknowledgeResponse, WireError> {
    if !share_groups_enabled(cx) {
        return Err((ErrorCode::UnsupportedVersion, "share.version is 0".into()));
    }
    let group = request.group_id.ok_or_else(null_group_error)?;
    let member = request.member_id.unwrap_or_default();
    cx.check_group(AclOperation::Read, &group).map_err(refusal)?;
    if !is_valid_member_id(&member) {
        return Err((ErrorCode::InvalidRequest, "Invalid member id in the request.".into()));
    }
    let rules = group_settings(cx, &group).share;
    let acknowledgements: Vec<PartitionAcks> = request
        .topics
        .into_iter()
        .flat_map(|topic| {
            let partitions = topic.partitions.into_iter();
            partitions.map(move |entry| (topic.topic_id, entry.partition_index, entry.acknowledgement_batches))
        })
        .collect();
    match cx.node.shares.touch(&group, &member, request.share_session_epoch) {
        Err(SessionError::NotFound) if needs_no_session(cx, &group, &acknowledgements) => {}
        touched => touched.map_err(session_error)?,
    }
    let acknowledger = Acknowledger { group: &group, member: &member, renews: request.is_renew_ack, rules };
    let ack_results = acknowledge(cx, &acknowledger, acknowledgements).await;
    if request.share_session_epoch == FINAL {
        cx.node.shares.end(&group, &member);
    }
    Ok(response(cx, ack_results, lock_timeout_ms(&rules)))
}

fn response(cx: &RequestContext, ack_results: Vec<PartitionAckResult>, lock_ms: i32) -> ShareAcknowledgeResponse {
    let mut response = ShareAcknowledgeResponse { acquisition_lock_timeout_ms: lock_ms, ..Default::default() };
    for (topic_id, partition_index, error) in ack_results {
        let (error_code, error_message) = error_fields(error);
        let current_leader = current_leader(cx, (topic_id, partition_index), error_code, &mut response.node_endpoints);
        let partition = AcknowledgedPartition { partition_index, error_code, error_message, current_leader };
        match response.responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => response.responses.push(AcknowledgedTopic { topic_id, partitions: vec![partition] }),
        }
    }
    response
}
