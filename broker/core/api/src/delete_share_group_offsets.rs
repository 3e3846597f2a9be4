//! DeleteShareGroupOffsets (92), version 0: deletes an empty share group's offsets for the given topics (KIP-932).

use goatq_coordinator::group::error::GroupError;
use goatq_metadata::image::AclOperation;
use goatq_protocol::message::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, DeletedShareTopic,
};
use goatq_protocol::{ErrorCode, Uuid};

use super::RequestContext;
use super::common::group_error::error_code;
use super::common::share_group::{describe_share_group, share_groups_enabled};
use super::common::share_state_error;
use super::common::share_states::delete_topic_state;
use super::common::submit::{error_fields, refusal};

pub(crate) async fn handle(
    cx: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let deleted = if share_groups_enabled(cx) { delete(cx, request).await } else { Err(ErrorCode::UnsupportedVersion) };
    deleted.unwrap_or_else(|code| DeleteShareGroupOffsetsResponse {
        error_code: code.code(),
        error_message: Some(code.name().into()),
        ..DeleteShareGroupOffsetsResponse::default()
    })
}

async fn delete(
    cx: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<DeleteShareGroupOffsetsResponse, ErrorCode> {
    let group = &request.group_id;
    cx.check_group(AclOperation::Delete, group)?;
    let topics_with_state = topics_with_state(cx, group).await.map_err(error_code)?;
    let may_read = |topic: &str| cx.check_topic(AclOperation::Read, topic);
    let image = cx.node.image();
    let topics: Vec<(_, Option<Uuid>)> = request
        .topics
        .into_iter()
        .map(|topic| {
            let id = image.topics.id_of(&topic.topic_name).filter(|_| may_read(&topic.topic_name).is_ok());
            (topic.topic_name, id)
        })
        .collect();
    let topic_ids: Vec<Uuid> = topics.iter().filter_map(|(_, id)| *id).collect();
    let failed = delete_topic_state(cx, group, Some(topic_ids)).await.map_err(error_code)?;
    let responses = topics.into_iter().map(|(topic_name, id)| {
        let outcome = match id {
            None => Some(refusal(may_read(&topic_name).err().unwrap_or(ErrorCode::UnknownTopicOrPartition))),
            Some(id) if !topics_with_state.contains(&id) => {
                Some((ErrorCode::UnknownTopicOrPartition, "There is no offset information to delete.".into()))
            }
            Some(id) => failed.get(&id).map(|error| share_state_error::to_wire_error(*error)),
        };
        let (error_code, error_message) = error_fields(outcome);
        if error_code == 0 {
            cx.log_change("deleted share group offsets", group, format_args!("topic={topic_name}"));
        }
        DeletedShareTopic {
            topic_name,
            topic_id: id.filter(|id| topics_with_state.contains(id)).unwrap_or_default(),
            error_code,
            error_message,
        }
    });
    Ok(DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..DeleteShareGroupOffsetsResponse::default() })
}

/// Returns the topics the group has share state for, including those whose earlier deletion did not finish.
async fn topics_with_state(cx: &RequestContext, group: &bytestring::ByteString) -> Result<Vec<Uuid>, GroupError> {
    let states = describe_share_group(cx, group).await?.states;
    Ok(states.initialized.keys().chain(states.deleting.keys()).copied().collect())
}
