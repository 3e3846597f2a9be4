//! CreateTopics (key 19, versions 2-7).
//!
//! KIP-464 (default partition count and replication factor), KIP-525 (configs in the response), KIP-516 (topic ids). As
//! in Kafka, each topic succeeds or fails independently, and `validate_only` returns a topic id that is never used.
//!
//! Unlike in Kafka, an internal topic is compacted by default.

use bytestring::ByteString;
use goatq_cluster::auto_create::default_replication_factor;
use goatq_config::internal_topic::InternalTopic;
use goatq_metadata::decide::topics::{CreateTopicError, CreateTopics, CreatedTopic, ManualAssignment, NewTopic};
use goatq_metadata::image::{AclOperation, ResourceType};
use goatq_metadata::topic_name::METADATA_TOPIC;
use goatq_protocol::message::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use goatq_protocol::{ApiKey, ErrorCode};

use super::RequestContext;
use super::common::distinct::duplicates;
use super::common::mutation_quota::MutationQuota;
use super::common::submit::{refusal, submit};
use super::common::topic_error::create_error_code;
use super::describe_configs::in_effect;

const CLEANUP_POLICY: &str = "cleanup.policy";

fn new_topic(topic: CreatableTopic, default_factor: i16) -> NewTopic {
    let manually_assigned = !topic.assignments.is_empty();
    let replication_factor = match topic.replication_factor {
        -1 if !manually_assigned => default_factor,
        factor => factor,
    };
    let has_policy = topic.configs.iter().any(|config| config.name == CLEANUP_POLICY);
    let needs_policy = !has_policy && InternalTopic::from_name(&topic.name).is_some();
    let policy = needs_policy.then(|| (CLEANUP_POLICY.into(), Some("compact".into())));
    let assignments = topic.assignments.into_iter();
    NewTopic {
        name: topic.name,
        partitions: topic.num_partitions,
        replication_factor,
        assignments: assignments
            .map(|assignment| ManualAssignment {
                partition: assignment.partition_index,
                brokers: assignment.broker_ids,
            })
            .collect(),
        configs: topic.configs.into_iter().map(|config| (config.name, config.value)).chain(policy).collect(),
    }
}

/// Returns the number of partitions that creating this topic would add.
fn new_partitions(cx: &RequestContext, topic: &CreatableTopic) -> usize {
    let count = match topic.num_partitions {
        _ if cx.node.image().topics.by_name(&topic.name).is_some() => 0,
        -1 if topic.assignments.is_empty() => cx.node.config.current().topics.num_partitions,
        count => count,
    };
    usize::try_from(count).unwrap_or(topic.assignments.len())
}

fn failed(name: ByteString, code: ErrorCode, message: ByteString) -> CreatableTopicResult {
    CreatableTopicResult { name, error_code: code.code(), error_message: Some(message), ..Default::default() }
}

fn created(cx: &RequestContext, name: ByteString, topic: CreatedTopic) -> CreatableTopicResult {
    if !cx.is_authorized(AclOperation::DescribeConfigs, ResourceType::Topic, &name) {
        let topic_id = topic.id;
        let topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
        let configs = Some(Vec::new());
        return CreatableTopicResult { name, topic_id, configs, topic_config_error_code, ..Default::default() };
    }
    let factor = usize::try_from(topic.replication_factor).unwrap_or(1);
    let entries = in_effect::topic(&cx.node.config, &cx.node.image(), &name, &topic.configs, factor, |_| true);
    let configs = entries.into_iter().map(|entry| CreatableTopicConfigs {
        name: entry.name.into(),
        value: entry.value.map(ByteString::from),
        read_only: entry.read_only,
        config_source: entry.source as i8,
        is_sensitive: entry.sensitive,
    });
    CreatableTopicResult {
        name,
        topic_id: topic.id,
        error_code: ErrorCode::None.code(),
        error_message: None,
        num_partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: Some(configs.collect()),
        topic_config_error_code: ErrorCode::None.code(),
    }
}

fn log_creation(cx: &RequestContext, name: &str, topic: &CreatedTopic) {
    let CreatedTopic { id, partitions, replication_factor, .. } = topic;
    let details = format_args!("id={id} partitions={partitions} replication_factor={replication_factor}");
    cx.log_change("created topic", name, details);
}

pub(crate) async fn handle(cx: &RequestContext, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let default_factor = default_replication_factor(&cx.node.config.current(), &cx.node.image());
    let repeated = duplicates(request.topics.iter().map(|topic| topic.name.clone()));
    let invalid = |name, error: CreateTopicError| failed(name, create_error_code(&error), error.to_string().into());
    let mut rejected: Vec<_> = repeated.iter().map(|name| invalid(name.clone(), CreateTopicError::Duplicate)).collect();
    let mut allowed = Vec::new();
    let mut quota = MutationQuota::new(cx, ApiKey::CreateTopics, cx.api_version >= 6);
    for topic in request.topics.into_iter().filter(|topic| !repeated.contains(&topic.name)) {
        let authorized = cx.check_topic_creation(&topic.name).map_err(refusal);
        match authorized.and_then(|()| quota.charge(&topic.name, new_partitions(cx, &topic))) {
            _ if topic.name == METADATA_TOPIC => rejected.push(invalid(topic.name, CreateTopicError::MetadataTopic)),
            Ok(()) if topic.name == InternalTopic::Audit.name() => {
                let message = "This name is reserved for the audit trail, whose topic the brokers create.";
                rejected.push(failed(topic.name, ErrorCode::InvalidRequest, message.into()));
            }
            Err((code, message)) => rejected.push(failed(topic.name, code, message)),
            Ok(()) => allowed.push(topic),
        }
    }
    let names: Vec<_> = allowed.iter().map(|topic| topic.name.clone()).collect();
    let topics = allowed.into_iter().map(|topic| new_topic(topic, default_factor)).collect();
    let command = CreateTopics { topics, validate_only: request.validate_only };
    let mut topics: Vec<_> = match submit(cx, cx.guarded(command), request.timeout_ms).await {
        Ok(response) => response
            .topics
            .into_iter()
            .map(|(name, result)| match result {
                Ok(topic) => {
                    if !request.validate_only {
                        log_creation(cx, &name, &topic);
                    }
                    created(cx, name, topic)
                }
                Err(error) => failed(name, create_error_code(&error), error.to_string().into()),
            })
            .collect(),
        Err((code, message)) => names.into_iter().map(|name| failed(name, code, message.clone())).collect(),
    };
    topics.extend(rejected);
    let throttle_time_ms = quota.finish(topics.iter().map(|topic| (&topic.name, topic.error_code)));
    CreateTopicsResponse { throttle_time_ms, topics }
}
