//! DeleteGroups (42), versions 0-3: deletes empty groups and their offsets.
//!
//! As in Kafka, a group listed twice gets one result. A share group's state is deleted from the share coordinator
//! first, because nothing would clean it up once the group is gone. A queue is unregistered before that, or the broker
//! would start it again.
//!
//! A queue without workers is in the state Empty, as an abandoned group is. Its deletion would drop the waiting jobs
//! and all later ones, so its group stays until its topics or its queue configs are gone.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::queue::{GroupQueue, registry};
use goatq_coordinator::group::error::GroupError;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::image::{AclOperation, ConfigResource};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::RequestContext;
use super::common::distinct::distinct;
use super::common::group_error::{code, error_code};
use super::common::share_group::describe_share_group;
use super::common::share_states::delete_topic_state;
use super::common::submit::{WireError, catch_up, error_fields, refusal};

const IS_QUEUE: &str = "The group is a queue, whose jobs would reach no worker. Use `goatq queue delete`.";

pub(crate) async fn handle(cx: &RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let may_delete = |group: &ByteString| cx.check_group(AclOperation::Delete, group).is_ok();
    let (groups, denied): (Vec<_>, Vec<_>) = distinct(request.groups_names, ByteString::clone).partition(may_delete);
    let mut kept = BTreeMap::new();
    for group in &groups {
        if let Err(error) = prepare(cx, group).await {
            kept.insert(group.clone(), error);
        }
    }
    let deletable: Vec<ByteString> = groups.iter().filter(|group| !kept.contains_key(*group)).cloned().collect();
    let outcomes = cx.node.groups.delete_groups(deletable.clone()).await;
    for (group, _) in deletable.iter().zip(&outcomes).filter(|(_, error)| error.is_none()) {
        cx.log_change("deleted group", group, "");
    }
    let deleted = deletable.into_iter().zip(outcomes).map(|(group, outcome)| (group, (code(outcome), None)));
    let kept = kept.into_iter().map(|(group, error)| (group, error_fields(Some(error))));
    let denied = denied.into_iter().map(|group| (group, (ErrorCode::GroupAuthorizationFailed.code(), None)));
    let result = |(group_id, (error_code, error_message))| DeletableGroupResult { group_id, error_code, error_message };
    DeleteGroupsResponse {
        results: deleted.chain(kept).chain(denied).map(result).collect(),
        ..DeleteGroupsResponse::default()
    }
}

/// Deletes what a share group has outside its coordinator. Fails if the group must stay.
async fn prepare(cx: &RequestContext, group: &ByteString) -> Result<(), WireError> {
    let failed = |message| Err((ErrorCode::GroupDeletionFailed, ByteString::from_static(message)));
    if is_live_queue(cx, group).await? {
        // The client may just have deleted the topics or the configs through another broker.
        if catch_up(cx).await.is_err() {
            return failed("The controller did not respond.");
        }
        if is_live_queue(cx, group).await? {
            return Err((ErrorCode::NonEmptyGroup, IS_QUEUE.into()));
        }
    }
    if !unregister(cx, group).await {
        return failed("The queue could not be unregistered.");
    }
    // The deletion of the group reports group-level errors.
    if delete_topic_state(cx, group, None).await.is_ok_and(|partitions| !partitions.is_empty()) {
        return failed("The share state could not be deleted.");
    }
    Ok(())
}

/// Returns whether the group is a queue that reads an existing topic.
async fn is_live_queue(cx: &RequestContext, group: &ByteString) -> Result<bool, WireError> {
    let image = cx.node.image();
    let queue = GroupQueue::of(&image, group);
    if !queue.keeps_group() {
        return Ok(false);
    }
    let found = match describe_share_group(cx, group).await {
        Ok(found) => found,
        Err(GroupError::GroupNotFound) => return Ok(false),
        Err(error) => return Err(refusal(error_code(error))),
    };
    let is_registered = queue.topics.iter().any(|name| image.topics.by_name(name).is_some());
    Ok(is_registered || found.states.partitions().any(|(id, ..)| image.topics.by_id(&id).is_some()))
}

/// Unregisters a queue that has no members. Workers that create the group again then start at the log end, and repeat no
/// job. Returns false if the group must stay for now.
async fn unregister(cx: &RequestContext, group: &ByteString) -> bool {
    if GroupQueue::of(&cx.node.image(), group).topics.is_empty() {
        return true;
    }
    let _setup = cx.node.shares.setup.lock.lock().await;
    match describe_share_group(cx, group).await {
        Ok(found) if found.members.is_empty() => {}
        // The deletion fails for the same reason.
        Ok(_) | Err(GroupError::GroupNotFound | GroupError::NotCoordinator | GroupError::Loading) => return true,
        Err(_) => return false,
    }
    let delete = |key: &str| ConfigChange { key: key.into(), operation: ConfigOperation::Delete, value: None };
    let changes = vec![delete(registry::TOPICS), delete("share.auto.offset.reset")];
    let resources = vec![(ConfigResource::group(&**group), changes)];
    let response = cx.node.submit(IncrementalAlterConfigs { resources, validate_only: false }).await;
    response.is_ok_and(|response| response.resources.iter().all(|(_, result)| result.is_ok()))
}
