//! ResetGroup, a private request: sets the offsets of a classic, consumer or streams group, and logs that as a change.
//!
//! It needs READ on the group and on each topic, as a commit does. That also lets LeaveGroup remove members.

use std::fmt::Write;

use bytes::Bytes;
use bytestring::ByteString;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::reset::{FormerMember, PartitionOffsets, Reset, ResetError, ResetRequest};
use goatq_coordinator::group::request::{CommitRequest, OffsetToCommit, TopicToCommit};
use goatq_metadata::format::Gate;
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_rpc::reset_group::{RemovedMember, ResetGroupRequest, ResetGroupResponse, ResetTopic, VERSION};

use super::RequestContext;
use super::common::group_error::error_code;
use super::common::group_membership::group_settings;
use super::common::submit::{WireError, catch_up, refusal};

/// The audit event lists no further partition after this length. It then stays within the audit log's 1 KiB.
const MAX_LISTED_BYTES: usize = 600;

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    match ResetGroupRequest::from_bytes(body, VERSION) {
        Ok(request) => cx.reply(&respond(&cx, &request).await),
        Err(error) => Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    }
}

async fn respond(cx: &RequestContext, request: &ResetGroupRequest) -> ResetGroupResponse {
    if let Err(error) = check_group(cx, &request.group).await {
        return error_response(error, None);
    }
    let image = cx.node.image();
    for topic in &request.topics {
        if let Err(error) = check_topic(cx, &image, topic) {
            return error_response(error, Some(topic.name.clone()));
        }
    }
    let (offsets, reset) = translate(cx, request);
    let named: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    if named == 0 || named != offsets.len() {
        let message = "A reset needs at least one partition, and may name each only once.";
        return error_response((ErrorCode::InvalidRequest, message.into()), None);
    }
    match cx.node.groups.reset(cx.holder(), reset).await {
        Ok(Reset { old_offsets, removed }) => {
            let details = format!("removed_members={} offsets={}", removed.len(), list_offsets(&old_offsets, &offsets));
            cx.log_change("reset group offsets", &request.group, details);
            ResetGroupResponse { removed: removed.into_iter().map(removed_member).collect(), ..Default::default() }
        }
        Err(error) => error_response(wire_error(&error), None),
    }
}

async fn check_group(cx: &RequestContext, group: &str) -> Result<(), WireError> {
    cx.check_group(AclOperation::Read, group).map_err(refusal)?;
    let is_allowed = || cx.node.image().features.allows(Gate::GroupReset);
    if !is_allowed() {
        // The upgrade may have gone through another broker a moment ago.
        catch_up(cx).await?;
    }
    if is_allowed() {
        return Ok(());
    }
    let message = format!("This reset needs format level {}. Run `goatq cluster upgrade`.", Gate::GroupReset.level());
    Err((ErrorCode::InvalidRequest, message.into()))
}

fn check_topic(cx: &RequestContext, image: &MetadataImage, topic: &ResetTopic) -> Result<(), WireError> {
    cx.check_topic(AclOperation::Read, &topic.name).map_err(refusal)?;
    let known = image.topics.by_name(&topic.name).filter(|known| known.id == topic.id);
    if !known.is_some_and(|known| topic.partitions.iter().all(|it| known.partition(it.index).is_some())) {
        return Err((ErrorCode::UnknownTopicId, "The coordinator knows no such topic id or partition.".into()));
    }
    if topic.partitions.iter().any(|partition| partition.offset < 0) {
        return Err((ErrorCode::InvalidRequest, "An offset must be 0 or more.".into()));
    }
    Ok(())
}

/// Returns the new offsets, and the coordinator's request for them.
fn translate(cx: &RequestContext, request: &ResetGroupRequest) -> (PartitionOffsets, ResetRequest) {
    let mut all = PartitionOffsets::new();
    let mut bases = PartitionOffsets::new();
    let mut topics = Vec::new();
    for topic in &request.topics {
        let mut offsets = Vec::new();
        for it in &topic.partitions {
            all.insert((topic.name.clone(), it.index), it.offset);
            if it.base >= 0 {
                bases.insert((topic.name.clone(), it.index), it.base);
            }
            offsets.push(OffsetToCommit { partition: it.index, offset: it.offset, leader_epoch: -1, metadata: None });
        }
        topics.push(TopicToCommit { topic: topic.name.clone(), topic_id: topic.id, offsets });
    }
    let commit = CommitRequest::without_member(request.group.clone(), topics);
    let consumer_session_timeout = group_settings(cx, &request.group).consumers.session_timeout;
    (all, ResetRequest { commit, bases, removes_members: request.removes_members, consumer_session_timeout })
}

/// Formats `orders-0:7->8,orders-1:none->3 and 20 more`. The offsets that have changed come first.
fn list_offsets(old: &PartitionOffsets, new: &PartitionOffsets) -> String {
    let (same, changed): (Vec<_>, Vec<_>) = new.iter().partition(|(key, to)| old.get(key) == Some(to));
    let mut text = String::new();
    for (listed, (key, to)) in changed.into_iter().chain(same).enumerate() {
        if text.len() > MAX_LISTED_BYTES {
            return format!("{text} and {} more", new.len() - listed);
        }
        let from = old.get(key).map_or("none".to_owned(), i64::to_string);
        let separator = if listed == 0 { "" } else { "," };
        let (topic, partition) = key;
        _ = write!(text, "{separator}{topic}-{partition}:{from}->{to}");
    }
    text
}

fn removed_member(member: FormerMember) -> RemovedMember {
    let host = member.client_host.trim_start_matches('/').into();
    RemovedMember { instance_id: member.instance, client_id: member.client_id, host }
}

fn wire_error(error: &ResetError) -> WireError {
    let code = match error {
        ResetError::Group(GroupError::Unexpected) => {
            let message = "The reset does not fit into one batch. Reset fewer partitions at once, or raise \
                max.message.bytes of __consumer_offsets.";
            return (ErrorCode::InvalidRequest, message.into());
        }
        ResetError::Group(error) => error_code(*error),
        ResetError::OtherProtocol(_) => ErrorCode::InconsistentGroupProtocol,
        ResetError::BaseMoved { .. } => ErrorCode::OffsetOutOfRange,
    };
    (code, error.to_string().into())
}

fn error_response((code, message): WireError, error_topic: Option<ByteString>) -> ResetGroupResponse {
    ResetGroupResponse { error_code: code.code(), error_message: Some(message), error_topic, removed: Vec::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_audit_event_has_the_changed_offsets_first_and_a_bounded_length() {
        let topic = ByteString::from("t".repeat(249));
        let old: PartitionOffsets = (0..1_000).map(|index| ((topic.clone(), index), i64::MAX)).collect();
        let mut new = old.clone();
        new.insert((topic.clone(), 900), 8);
        new.insert(("u".into(), 0), 3);
        let text = list_offsets(&old, &new);
        assert!(text.starts_with(&format!("{topic}-900:{}->8,u-0:none->3,{topic}-0:", i64::MAX)), "{text}");
        assert!(text.ends_with(" and 997 more") && text.len() < 1_000, "{text}");
    }
}
