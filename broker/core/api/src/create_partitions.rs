//! CreatePartitions (key 37, versions 0-3).
//!
//! KIP-195. The partition count can only grow, and existing records are not redistributed. Unlike Kafka, it
//! refuses to grow an internal topic.

use std::collections::BTreeMap;

use bytestring::ByteString;
use goatq_config::sqs;
use goatq_metadata::decide::partitions::{CreatePartitions, CreatePartitionsError, MorePartitions};
use goatq_metadata::image::{AclOperation, MetadataImage};
use goatq_protocol::message::create_partitions::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreatePartitionsTopic, CreatePartitionsTopicResult,
};
use goatq_protocol::{ApiKey, ErrorCode};

use super::RequestContext;
use super::common::distinct::duplicates;
use super::common::mutation_quota::MutationQuota;
use super::common::partition_error::{MIRRORED, is_internal, is_mirrored};
use super::common::submit::{refusal, submit};

const INTERNAL: &str = "The coordinators find their state in this internal topic by its partition count. With more \
                        partitions, groups would lose their offsets and producers their transactions.";

const FIFO: &str =
    "An SQS FIFO queue reads this topic. With more partitions, its message groups would lose their order.";

const SCHEMAS: &str = "The schema registry keeps its log in the only partition of this topic.";

/// Returns why a topic may not grow, if so.
fn forbidden(image: &MetadataImage, topic: &CreatePartitionsTopic) -> Option<&'static str> {
    let is_unchanged = image.topics.by_name(&topic.name).is_some_and(|known| topic.count <= known.partition_count());
    match () {
        () if is_mirrored(image, &topic.name) => Some(MIRRORED),
        () if is_internal(&topic.name) && !is_unchanged => Some(INTERNAL),
        () if topic.name == goatq_config::schemas::TOPIC && !is_unchanged => Some(SCHEMAS),
        () if sqs::has_fifo_queue(image, &topic.name) && !is_unchanged => Some(FIFO),
        () => None,
    }
}

fn error_code(error: &CreatePartitionsError) -> ErrorCode {
    match error {
        CreatePartitionsError::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        CreatePartitionsError::SameCount(_) | CreatePartitionsError::NoIncrease { .. } => ErrorCode::InvalidPartitions,
        CreatePartitionsError::Duplicate => ErrorCode::InvalidRequest,
        CreatePartitionsError::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
        CreatePartitionsError::ReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        CreatePartitionsError::TooManyPartitions | CreatePartitionsError::Guardrail(_) => ErrorCode::PolicyViolation,
    }
}

fn result(name: ByteString, error: Option<(ErrorCode, ByteString)>) -> CreatePartitionsTopicResult {
    let (code, message) = error.map_or((ErrorCode::None, None), |(code, message)| (code, Some(message)));
    CreatePartitionsTopicResult { name, error_code: code.code(), error_message: message }
}

pub(crate) async fn handle(cx: &RequestContext, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let may_alter = |topic: &CreatePartitionsTopic| cx.check_topic(AclOperation::Alter, &topic.name).is_ok();
    let repeated = duplicates(request.topics.iter().map(|topic| topic.name.clone()));
    let unique = request.topics.into_iter().filter(|topic| !repeated.contains(&topic.name));
    let (allowed, denied): (Vec<_>, Vec<_>) = unique.partition(may_alter);
    let image = cx.node.image();
    let (protected, mut allowed): (Vec<_>, Vec<_>) =
        allowed.into_iter().partition(|topic| forbidden(&image, topic).is_some());
    let (mut quota, mut throttled) =
        (MutationQuota::new(cx, ApiKey::CreatePartitions, cx.api_version >= 3), Vec::new());
    allowed.retain(|topic| {
        let existing = cx.node.image().topics.by_name(&topic.name).map_or(usize::MAX, |known| known.partitions.len());
        let charged = quota.charge(&topic.name, usize::try_from(topic.count).unwrap_or(0).saturating_sub(existing));
        charged.map_err(|error| throttled.push(result(topic.name.clone(), Some(error)))).is_ok()
    });
    let names: Vec<_> = allowed.iter().map(|topic| topic.name.clone()).collect();
    let counts: BTreeMap<_, _> = allowed.iter().map(|topic| (topic.name.clone(), topic.count)).collect();
    let topics = allowed.into_iter().map(|topic| MorePartitions {
        name: topic.name,
        count: topic.count,
        assignments: topic
            .assignments
            .map(|assignments| assignments.into_iter().map(|assignment| assignment.broker_ids).collect()),
    });
    let command = CreatePartitions { topics: topics.collect(), validate_only: request.validate_only };
    let code = |error: CreatePartitionsError| (error_code(&error), error.to_string().into());
    let mut results: Vec<_> = match submit(cx, cx.guarded(command), request.timeout_ms).await {
        Ok(response) => {
            response.topics.into_iter().map(|(name, outcome)| result(name, outcome.err().map(code))).collect()
        }
        Err(error) => names.into_iter().map(|name| result(name, Some(error.clone()))).collect(),
    };
    for result in results.iter().filter(|result| result.error_code == 0 && !request.validate_only) {
        if let Some(count) = counts.get(&result.name) {
            cx.log_change("created partitions", &result.name, format_args!("total={count}"));
        }
    }
    results.extend(repeated.into_iter().map(|name| result(name, Some(code(CreatePartitionsError::Duplicate)))));
    results.extend(protected.iter().map(|topic| {
        result(topic.name.clone(), forbidden(&image, topic).map(|reason| (ErrorCode::PolicyViolation, reason.into())))
    }));
    let refused = Some(refusal(ErrorCode::TopicAuthorizationFailed));
    results.extend(denied.into_iter().map(|topic| result(topic.name, refused.clone())));
    results.extend(throttled);
    let throttle_time_ms = quota.finish(results.iter().map(|topic| (&topic.name, topic.error_code)));
    CreatePartitionsResponse { throttle_time_ms, results }
}
