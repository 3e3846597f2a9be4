//! Undelete, a private request: lists, undeletes and purges recoverable topics.
//!
//! The ACLs of the name under which a topic was deleted apply. Listing needs DESCRIBE, and a change needs DELETE. An
//! undelete also needs CREATE and WRITE on the name that the topic gets. Under another name, it needs READ on the old
//! one, because the ACLs of the new name will expose the records. The new name first gets the DENY rules of the
//! old one, which needs ALTER on the cluster.

use bytes::Bytes;
use goatq_metadata::decide::acls::{AclFilter, CreateAcls, escaped_denials};
use goatq_metadata::decide::topics::CreateTopicError;
use goatq_metadata::decide::undelete::{
    PurgeTopics, UndeleteError, UndeleteTopic, UndeleteWithGrace, offline_partitions,
};
use goatq_metadata::image::{Acl, AclOperation, ResourceType};
use goatq_metadata::record::TopicDeletionRecord;
use goatq_metadata::topic_name;
use goatq_net::{CloseReason, Outcome};
use goatq_protocol::wire::Versioned;
use goatq_protocol::{ErrorCode, Uuid};
use goatq_rpc::undelete::{
    Assignment, DeletedTopic, LIST, PURGE, UNDELETE, UndeleteRequest, UndeleteResponse, VERSION,
};

use super::RequestContext;
use super::common::acls::submit_acl_change;
use super::common::partition_error::is_internal;
use super::common::submit::{WireError, catch_up, error_fields, refusal, submit};

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match UndeleteRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    let result = respond(&cx, request).await;
    let (error_code, error_message) = error_fields(result.as_ref().err().cloned());
    cx.reply(&UndeleteResponse { error_code, error_message, topics: result.unwrap_or_default() })
}

async fn respond(cx: &RequestContext, request: UndeleteRequest) -> Result<Vec<DeletedTopic>, WireError> {
    // The deletion may have gone through another broker a moment ago.
    catch_up(cx).await?;
    match request.operation {
        LIST => return Ok(list(cx)),
        UNDELETE => undelete(cx, request).await?,
        PURGE => purge(cx, request.topic_id).await?,
        other => return Err((ErrorCode::InvalidRequest, format!("Unknown operation {other}.").into())),
    }
    Ok(Vec::new())
}

fn list(cx: &RequestContext) -> Vec<DeletedTopic> {
    let image = cx.node.image();
    let describe = |deletion: &TopicDeletionRecord| {
        let topic = image.topics.any_by_id(&deletion.topic_id).filter(|_| cx.may_list_topic(deletion.name()))?;
        let assignments = topic.partitions.iter().map(|it| Assignment {
            leader: it.leader,
            target: it.target_replicas(),
            isr: it.isr.clone(),
            adding: it.adding_replicas.clone(),
            removing: it.removing_replicas.clone(),
        });
        Some(DeletedTopic {
            name: deletion.name().clone(),
            id: topic.id,
            partitions: topic.partition_count(),
            deleted_ms: deletion.deleted_ms,
            expires_ms: deletion.expires_ms,
            offline_partitions: offline_partitions(topic),
            incomplete_partitions: deletion.incomplete_partitions.clone(),
            assignments: assignments.collect(),
        })
    };
    let mut topics: Vec<_> = image.topics.deletions().recoverable().filter_map(describe).collect();
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.deleted_ms));
    topics
}

/// Looks up a topic's deletion, if the client may delete a topic of that name.
fn authorize(cx: &RequestContext, id: Uuid) -> Result<TopicDeletionRecord, WireError> {
    let deletion = cx.node.image().topics.deletions().get(id).cloned();
    let deletion = deletion.ok_or_else(|| wire_error(&UndeleteError::Unknown))?;
    if !cx.may_on_cluster(AclOperation::Delete) {
        cx.check_topic(AclOperation::Delete, deletion.name()).map_err(refusal)?;
    }
    Ok(deletion)
}

/// Checks that the client may undelete a topic as `name`. Returns its deletion, and the DENY rules that the name needs.
pub(crate) fn check(cx: &RequestContext, id: Uuid, name: &str) -> Result<(TopicDeletionRecord, Vec<Acl>), WireError> {
    let deletion = authorize(cx, id)?;
    cx.require_on_topic(AclOperation::Create, name, "An undelete")?;
    cx.require_on_topic(AclOperation::Write, name, "An undelete")?;
    if *deletion.name() == name {
        return Ok((deletion, Vec::new()));
    }
    cx.require_on_topic(AclOperation::Read, deletion.name(), "An undelete under another name")?;
    topic_name::check(name).map_err(|error| wire_error(&UndeleteError::Name(error.into())))?;
    let denials = missing_denials(cx, &deletion, name)?;
    Ok((deletion, denials))
}

async fn undelete(cx: &RequestContext, request: UndeleteRequest) -> Result<(), WireError> {
    let UndeleteRequest { topic_id, name, force, .. } = request;
    let (deletion, denials) = check(cx, topic_id, &name)?;
    // The rules precede the undelete in the metadata, so no broker has the topic without them. They stay if the
    // undelete fails, because another attempt may be relying on them.
    if !denials.is_empty() {
        submit_acl_change(cx, Ok(()), CreateAcls { acls: denials.clone() }, ErrorCode::PolicyViolation).await?;
        denials.iter().for_each(|acl| cx.log_acl_change(acl, true));
    }
    let command = UndeleteTopic { deletion: (&deletion).into(), name: name.clone(), force };
    let now_ms = cx.node.clock.wall_ms();
    let grace_ms = cx.node.config.undelete_grace_ms();
    let result = submit(cx, cx.guarded(UndeleteWithGrace { undelete: command, now_ms, grace_ms }), 0).await?;
    result.map_err(|error| wire_error(&error))?;
    cx.log_change("undeleted topic", name, format_args!("id={topic_id} deleted_as={} force={force}", deletion.name()));
    Ok(())
}

/// Returns the DENY rules of the old name that the new one lacks, if the client may create them.
fn missing_denials(cx: &RequestContext, deletion: &TopicDeletionRecord, name: &str) -> Result<Vec<Acl>, WireError> {
    let image = cx.node.image();
    let filter = AclFilter { resource_type: Some(ResourceType::Topic), allows: Some(false), ..AclFilter::default() };
    let denials: Vec<_> = filter.find(&image.acls).cloned().collect();
    let acls = escaped_denials(&denials, &[], deletion.name(), name);
    if acls.is_empty() || image.topics.id_of(name) == Some(deletion.topic_id) {
        return Ok(Vec::new());
    }
    // The rules must not land on other topics.
    if image.topics.by_name(name).is_some() {
        return Err(wire_error(&UndeleteError::Name(CreateTopicError::Exists(name.into()))));
    }
    if is_internal(name) {
        return Err(wire_error(&UndeleteError::Internal));
    }
    cx.check_cluster(AclOperation::Alter).map_err(|code| {
        let old = deletion.name();
        let message = format!(
            "Topic {name} must get the DENY rules of {old}, which needs Alter on the cluster. Undelete it under its \
             own name, or have an administrator create the same rules for {name}."
        );
        (code, message.into())
    })?;
    Ok(acls)
}

async fn purge(cx: &RequestContext, id: Uuid) -> Result<(), WireError> {
    let deletion = authorize(cx, id)?;
    if !cx.node.config.current().topics.delete_enable {
        return Err((
            ErrorCode::TopicDeletionDisabled,
            "Topics cannot be purged while delete.topic.enable is false.".into(),
        ));
    }
    if submit(cx, PurgeTopics { deletions: [(&deletion).into()].into() }, 0).await?.is_empty() {
        return Err(wire_error(&UndeleteError::Unknown));
    }
    cx.log_change("purged topic", deletion.name(), format_args!("id={id}"));
    Ok(())
}

fn wire_error(error: &UndeleteError) -> WireError {
    let code = match error {
        UndeleteError::Unknown => ErrorCode::ResourceNotFound,
        UndeleteError::Name(CreateTopicError::Exists(_)) => ErrorCode::TopicAlreadyExists,
        UndeleteError::Name(_) | UndeleteError::Internal => ErrorCode::InvalidTopicException,
        UndeleteError::Offline(_) => ErrorCode::LeaderNotAvailable,
        UndeleteError::Incomplete(_) | UndeleteError::Guardrail(_) => ErrorCode::PolicyViolation,
    };
    (code, error.to_string().into())
}
