//! ShareAcknowledge (79), versions 1-2: what became of records that a member of a share group was given (KIP-932, KIP-1222).

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::share_acknowledge::{
    AcknowledgedPartition, AcknowledgedTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};

use super::RequestContext;
use super::share_fetch::{leader, lock_ms, null_group, session_code};
use super::share_group_heartbeat::{is_enabled, is_name, settings};
use super::submit::{WireError, refusal};
use super::verdicts::{Heard, Said, Speaker, hear};
use crate::share::session::FINAL;

pub(crate) async fn handle(cx: &RequestContext, request: ShareAcknowledgeRequest) -> ShareAcknowledgeResponse {
    answer(cx, request).await.unwrap_or_else(|(code, message)| ShareAcknowledgeResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..ShareAcknowledgeResponse::default()
    })
}

async fn answer(cx: &RequestContext, request: ShareAcknowledgeRequest) -> Result<ShareAcknowledgeResponse, WireError> {
    if !is_enabled(cx) {
        return Err((ErrorCode::UnsupportedVersion, "share.version is 0".into()));
    }
    let group = request.group_id.ok_or_else(null_group)?;
    let member = request.member_id.unwrap_or_default();
    cx.check_group(AclOperation::Read, &group).map_err(refusal)?;
    if !is_name(&member) {
        return Err((ErrorCode::InvalidRequest, "Invalid member id in the request.".into()));
    }
    cx.node.shares.touch(&group, &member, request.share_session_epoch).map_err(session_code)?;
    let rules = settings(cx, &group).share;
    let said: Vec<Said> = request
        .topics
        .into_iter()
        .flat_map(|topic| {
            let partitions = topic.partitions.into_iter();
            partitions.map(move |one| (topic.topic_id, one.partition_index, one.acknowledgement_batches))
        })
        .collect();
    let speaker = Speaker { group: &group, member: &member, renews: request.is_renew_ack, rules };
    let heard = hear(cx, &speaker, said).await;
    if request.share_session_epoch == FINAL {
        cx.node.shares.end(&group, &member);
    }
    Ok(response(cx, heard, lock_ms(&rules)))
}

fn response(cx: &RequestContext, heard: Vec<Heard>, lock_ms: i32) -> ShareAcknowledgeResponse {
    let mut response = ShareAcknowledgeResponse { acquisition_lock_timeout_ms: lock_ms, ..Default::default() };
    for (topic_id, partition_index, error) in heard {
        let (error_code, error_message) = told(error);
        let current_leader = leader(cx, (topic_id, partition_index), error_code, &mut response.node_endpoints);
        let partition = AcknowledgedPartition { partition_index, error_code, error_message, current_leader };
        match response.responses.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => response.responses.push(AcknowledgedTopic { topic_id, partitions: vec![partition] }),
        }
    }
    response
}

/// Code and text of an outcome.
pub(super) fn told(error: Option<WireError>) -> (i16, Option<ByteString>) {
    match error {
        Some((code, message)) => (code.code(), Some(message)),
        None => (ErrorCode::None.code(), None),
    }
}
