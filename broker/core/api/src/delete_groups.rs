//! DeleteGroups (42), versions 0-3: deletes empty groups and their offsets.
//!
//! As in Kafka, a group listed twice gets one result. A share group's state is deleted from the share coordinator
//! first, because nothing would clean it up once the group is gone. A queue is unregistered before that, or the broker
//! would start it again.

use std::collections::BTreeSet;

use bytestring::ByteString;
use goatq_config::queue::{GroupQueue, registry};
use goatq_coordinator::group::error::GroupError;
use goatq_metadata::decide::configs::{ConfigChange, ConfigOperation, IncrementalAlterConfigs};
use goatq_metadata::image::{AclOperation, ConfigResource};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_groups::{DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse};

use super::RequestContext;
use super::common::distinct::distinct;
use super::common::group_error::code;
use super::common::share_group::describe_share_group;
use super::common::share_states::delete_topic_state;

pub(crate) async fn handle(cx: &RequestContext, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let may_delete = |group: &ByteString| cx.check_group(AclOperation::Delete, group).is_ok();
    let (groups, denied): (Vec<_>, Vec<_>) = distinct(request.groups_names, ByteString::clone).partition(may_delete);
    let mut kept = BTreeSet::new();
    for group in &groups {
        if !unregister(cx, group).await {
            kept.insert(group.clone());
            continue;
        }
        // Group-level errors are ignored here; `delete_groups` below reports them.
        if delete_topic_state(cx, group, None).await.is_ok_and(|failed| !failed.is_empty()) {
            kept.insert(group.clone());
        }
    }
    let deletable: Vec<ByteString> = groups.iter().filter(|group| !kept.contains(*group)).cloned().collect();
    let outcomes = cx.node.groups.delete_groups(deletable.clone()).await;
    for (group, _) in deletable.iter().zip(&outcomes).filter(|(_, error)| error.is_none()) {
        cx.log_change("deleted group", group, "");
    }
    let deleted = deletable.into_iter().zip(outcomes).map(|(group, outcome)| (group, code(outcome)));
    let kept = kept.into_iter().map(|group| (group, ErrorCode::GroupDeletionFailed.code()));
    let denied = denied.into_iter().map(|group| (group, ErrorCode::GroupAuthorizationFailed.code()));
    let result = |(group_id, error_code)| DeletableGroupResult { group_id, error_code, ..Default::default() };
    DeleteGroupsResponse {
        results: deleted.chain(kept).chain(denied).map(result).collect(),
        ..DeleteGroupsResponse::default()
    }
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
