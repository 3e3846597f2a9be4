//! DeleteTopics (key 20, versions 1-6).
//!
//! From version 6, topics can be given by name or by id (KIP-516). With `delete.topic.enable=false` nothing is deleted
//! (KIP-322). With `deleted.topic.retention.ms` the topics stay recoverable, which Kafka clients cannot tell. Unlike
//! Kafka, it refuses to delete an internal topic.

use std::collections::BTreeSet;

use goatq_config::schemas;
use goatq_metadata::decide::topics::{DeleteTopicError, DeleteTopics, TopicReference};
use goatq_metadata::decide::undelete::HideTopics;
use goatq_metadata::image::AclOperation;
use goatq_metadata::topic_name::AUDIT_TOPIC;
use goatq_protocol::message::delete_topics::{DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse};
use goatq_protocol::{ApiKey, ErrorCode};

use super::RequestContext;
use super::common::distinct::duplicates;
use super::common::mutation_quota::MutationQuota;
use super::common::partition_error::is_internal;
use super::common::submit::{WireError, refusal, submit};

const INTERNAL: &str = "This internal topic holds the only copy of the coordinators' state, such as group offsets. Delete \
                        groups or abort transactions instead.";

const AUDIT: &str = "This topic holds the audit trail. Only its retention removes events.";

const SCHEMAS: &str = "This topic holds the only copy of the schemas that records need to be decoded. Delete its subjects \
                       permanently first.";

fn error_code(error: &DeleteTopicError) -> ErrorCode {
    match error {
        DeleteTopicError::UnknownName => ErrorCode::UnknownTopicOrPartition,
        DeleteTopicError::UnknownId => ErrorCode::UnknownTopicId,
        DeleteTopicError::Duplicate(_) | DeleteTopicError::Neither | DeleteTopicError::Both => {
            ErrorCode::InvalidRequest
        }
    }
}

fn result(topic: TopicReference, error: Option<WireError>) -> DeletableTopicResult {
    let (code, message) = error.map_or((ErrorCode::None, None), |(code, message)| (code, Some(message)));
    DeletableTopicResult { name: topic.name, topic_id: topic.id, error_code: code.code(), error_message: message }
}

pub(crate) async fn handle(cx: &RequestContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let by_name = request.topic_names.into_iter().map(TopicReference::name);
    let by_either = request.topics.into_iter().map(|topic| TopicReference { name: topic.name, id: topic.topic_id });
    let requested = by_name.chain(by_either);
    if !cx.node.config.current().topics.delete_enable {
        let code = if cx.api_version < 3 { ErrorCode::InvalidRequest } else { ErrorCode::TopicDeletionDisabled };
        let responses = requested.map(|topic| result(topic, Some((code, "Topic deletion is disabled.".into()))));
        return DeleteTopicsResponse { throttle_time_ms: 0, responses: responses.collect() };
    }
    let (mut topics, mut responses) = admit(cx, requested.collect());
    responses.extend(protect_schemas(cx, &mut topics).await);
    let mut quota = MutationQuota::new(cx, ApiKey::DeleteTopics, cx.api_version >= 5);
    topics.retain(|topic| {
        let image = cx.node.image();
        let known = topic.name.as_ref().map_or(image.topics.by_id(&topic.id), |name| image.topics.by_name(name));
        let charged = known.map_or(Ok(()), |known| quota.charge(&known.name, known.partitions.len()));
        charged.map_err(|error| responses.push(result(topic.clone(), Some(error)))).is_ok()
    });
    let delete = DeleteTopics { topics: topics.clone() };
    let retention_ms = cx.node.config.deleted_topic_retention_ms(&cx.node.image());
    let submitted = if retention_ms == 0 {
        submit(cx, delete, request.timeout_ms).await
    } else {
        submit(cx, HideTopics { delete, now_ms: cx.node.clock.wall_ms(), retention_ms }, request.timeout_ms).await
    };
    match submitted {
        Ok(response) => responses
            .extend(response.topics.into_iter().map(|(topic, outcome)| result(topic, outcome.err().map(wire_error)))),
        Err(error) => responses.extend(topics.into_iter().map(|topic| result(topic, Some(error.clone())))),
    }
    for topic in responses.iter().filter(|topic| topic.error_code == 0) {
        cx.log_change(
            "deleted topic",
            topic.name.as_deref().unwrap_or_default(),
            format_args!("id={}", topic.topic_id),
        );
    }
    let results = responses.iter().filter_map(|topic| Some((topic.name.as_ref()?, topic.error_code)));
    DeleteTopicsResponse { throttle_time_ms: quota.finish(results), responses }
}

fn wire_error(error: DeleteTopicError) -> WireError {
    (error_code(&error), error.to_string().into())
}

fn rejected(topic: TopicReference, error: DeleteTopicError) -> DeletableTopicResult {
    result(topic, Some(wire_error(error)))
}

/// Splits a request into the topics to submit and the results of the others. A topic that the request names twice,
/// in whatever form, is not deleted.
fn admit(cx: &RequestContext, requested: Vec<TopicReference>) -> (Vec<TopicReference>, Vec<DeletableTopicResult>) {
    let is_well_formed = |topic: &&TopicReference| topic.name.is_some() == topic.id.is_zero();
    let repeated = duplicates(requested.iter().filter(is_well_formed).cloned());
    let duplicate = |topic: TopicReference| {
        let form = if topic.id.is_zero() { "name" } else { "id" };
        rejected(topic, DeleteTopicError::Duplicate(form.into()))
    };
    let mut results: Vec<_> = repeated.iter().cloned().map(duplicate).collect();
    let mut admitted = Vec::new();
    for topic in requested.into_iter().filter(|topic| !repeated.contains(topic)) {
        match (&topic.name, topic.id.is_zero()) {
            (None, true) => results.push(rejected(topic, DeleteTopicError::Neither)),
            (Some(_), false) => results.push(rejected(topic, DeleteTopicError::Both)),
            _ => match authorize(cx, topic).and_then(|topic| protect_internal(cx, topic)) {
                Ok(topic) => admitted.push(topic),
                Err(result) => results.push(result),
            },
        }
    }
    let image = cx.node.image();
    let ids: BTreeSet<_> = admitted.iter().chain(&repeated).map(|topic| topic.id).collect();
    let named = admitted.iter().filter_map(|topic| image.topics.by_name(topic.name.as_ref()?));
    let mut by_name_and_id = BTreeSet::new();
    for topic in named.filter(|topic| ids.contains(&topic.id)) {
        results.push(duplicate(TopicReference { name: Some(topic.name.clone()), id: topic.id }));
        by_name_and_id.extend([TopicReference::name(topic.name.clone()), TopicReference::id(topic.id)]);
    }
    admitted.retain(|topic| !by_name_and_id.contains(topic));
    (admitted, results)
}

fn protect_internal(cx: &RequestContext, topic: TopicReference) -> Result<TopicReference, DeletableTopicResult> {
    let image = cx.node.image();
    let name = topic.name.as_ref().or(image.topics.by_id(&topic.id).map(|known| &known.name));
    if name.is_some_and(|name| *name == AUDIT_TOPIC) {
        return Err(result(topic, Some((ErrorCode::PolicyViolation, AUDIT.into()))));
    }
    if name.is_some_and(|name| is_internal(name)) {
        return Err(result(topic, Some((ErrorCode::PolicyViolation, INTERNAL.into()))));
    }
    Ok(topic)
}

/// Takes the schema registry's topic out of `topics` while the registry needs it, and returns its result.
async fn protect_schemas(cx: &RequestContext, topics: &mut Vec<TopicReference>) -> Option<DeletableTopicResult> {
    let id = cx.node.image().topics.id_of(schemas::TOPIC);
    let position = topics.iter().position(|it| it.name.as_deref() == Some(schemas::TOPIC) || Some(it.id) == id)?;
    if id.is_some() && !cx.node.config.current().quorum.is_broker {
        let message =
            "A controller cannot tell whether the schema registry needs this topic; ask a broker to delete it.";
        return Some(result(topics.remove(position), Some((ErrorCode::PolicyViolation, message.into()))));
    }
    let is_needed = cx.node.schemas.needs_topic(schemas::TOPIC).await;
    is_needed.then(|| result(topics.remove(position), Some((ErrorCode::PolicyViolation, SCHEMAS.into()))))
}

/// Requires DELETE on the cluster or the topic. Only DESCRIBE reveals whether a name exists and what an id stands for.
fn authorize(cx: &RequestContext, topic: TopicReference) -> Result<TopicReference, DeletableTopicResult> {
    if cx.may_on_cluster(AclOperation::Delete) {
        return Ok(topic);
    }
    let image = cx.node.image();
    let may_delete = |name: &str| cx.check_topic(AclOperation::Delete, name).is_ok();
    let may_describe = |name: &str| cx.check_topic(AclOperation::Describe, name).is_ok();
    let denied = |topic| result(topic, Some(refusal(ErrorCode::TopicAuthorizationFailed)));
    match &topic.name {
        Some(name) if !may_describe(name) => Err(denied(topic)),
        Some(name) if may_delete(name) => Ok(topic),
        Some(name) if image.topics.by_name(name).is_none() => Err(rejected(topic, DeleteTopicError::UnknownName)),
        Some(_) => Err(denied(topic)),
        None => match image.topics.by_id(&topic.id).map(|known| &known.name) {
            // The controller may know the id already, and would delete the topic without an ACL check.
            None => Err(rejected(topic, DeleteTopicError::UnknownId)),
            Some(name) if may_delete(name) => Ok(topic),
            Some(name) => Err(denied(TopicReference { name: may_describe(name).then(|| name.clone()), ..topic })),
        },
    }
}
