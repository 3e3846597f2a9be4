//! Redrive policies, which are a queue's dead-letter settings.

use goatq_config::queue::registry::{self, NO_DELIVERY_LIMIT};
use goatq_config::queue::{COPY_RECORD, DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE, accepts_dead_letters};
use goatq_config::sqs::REDRIVE_ALLOW_POLICY;
use goatq_metadata::image::{ConfigResource, MetadataImage};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::attributes::{Changes, invalid_value, set};
use crate::call::{Call, config, name_in_arn};
use crate::error::{Result, invalid};
use crate::queue::Queue;

pub(crate) const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
/// The configs of a dead-letter queue's topic. 17 MiB fit the largest record of a queue, with a dead letter's headers.
pub(crate) const TARGET_CONFIGS: [(&str, &str); 2] = [(DEAD_LETTERS_ENABLE, "true"), ("max.message.bytes", "17825792")];
const MAX_POLICY_BYTES: usize = 8 << 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Policy {
    dead_letter_target_arn: String,
    /// A number, or its text.
    max_receive_count: Value,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Permission {
    AllowAll,
    DenyAll,
    ByQueue,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct AllowPolicy {
    redrive_permission: Permission,
    #[serde(skip_serializing_if = "Option::is_none")]
    source_queue_arns: Option<Vec<String>>,
}

pub(crate) fn describe(call: &Call, queue: &Queue) -> Option<String> {
    let arn = call.arn(queue.dead_letter_topic()?);
    let count = queue.share.max_deliveries;
    Some(format!(r#"{{"deadLetterTargetArn":"{arn}","maxReceiveCount":{count}}}"#))
}

/// Without a policy, a message is delivered until it expires.
pub(crate) fn parse_policy(text: &str) -> Result<Changes> {
    if matches!(text, "" | "{}") {
        return Ok([(DEAD_LETTER_TOPIC.to_owned(), None), set(DELIVERY_LIMIT, NO_DELIVERY_LIMIT)].into());
    }
    let refuse = |reason: &str| invalid("RedrivePolicy", text, reason);
    let policy = Some(text).filter(|text| text.len() <= MAX_POLICY_BYTES).and_then(|it| serde_json::from_str(it).ok());
    let policy: Policy =
        policy.ok_or_else(|| refuse("It is a JSON object with deadLetterTargetArn and maxReceiveCount"))?;
    let target =
        name_in_arn(&policy.dead_letter_target_arn).ok_or_else(|| refuse("Invalid value for deadLetterTargetArn"))?;
    let count = &policy.max_receive_count;
    let count = count.as_i64().or_else(|| count.as_str()?.parse().ok()).filter(|count| (1..=1_000).contains(count));
    let count = count.ok_or_else(|| refuse("Its maxReceiveCount is an integer from 1 to 1000"))?;
    Ok([set(DEAD_LETTER_TOPIC, target), set(COPY_RECORD, true), set(DELIVERY_LIMIT, count)].into())
}

pub(crate) fn parse_allow_policy(text: &str) -> Result<(String, Option<String>)> {
    if matches!(text, "" | "{}") {
        return Ok((REDRIVE_ALLOW_POLICY.to_owned(), None));
    }
    let refuse = |reason: &str| invalid_value("RedriveAllowPolicy", reason);
    let policy = Some(text).filter(|text| text.len() <= MAX_POLICY_BYTES).and_then(|it| serde_json::from_str(it).ok());
    let policy: AllowPolicy = policy.ok_or_else(|| refuse("Its redrivePermission is allowAll, denyAll or byQueue"))?;
    let sources = policy.source_queue_arns.as_deref().unwrap_or_default();
    let is_by_queue = matches!(policy.redrive_permission, Permission::ByQueue);
    if sources.is_empty() == is_by_queue || sources.len() > 10 || sources.iter().any(|arn| name_in_arn(arn).is_none()) {
        return Err(refuse("With byQueue, and only then, sourceQueueArns has the ARNs of 1 to 10 queues"));
    }
    Ok(set(REDRIVE_ALLOW_POLICY, serde_json::json!(policy)))
}

fn allows(target: &Queue, source: &str) -> bool {
    let Some(text) = &target.sqs.redrive_allow_policy else { return true };
    serde_json::from_str::<AllowPolicy>(text).is_ok_and(|policy| match policy.redrive_permission {
        Permission::AllowAll => true,
        Permission::DenyAll => false,
        Permission::ByQueue => policy.source_queue_arns.iter().flatten().any(|arn| name_in_arn(arn) == Some(source)),
    })
}

/// Returns whether any queue sends its dead letters to a topic, which need not exist.
pub(crate) fn is_target(image: &MetadataImage, topic: &str) -> bool {
    let target = |group| image.configs.value(&ConfigResource::group(group), DEAD_LETTER_TOPIC).map(str::trim);
    registry::all(image).any(|(group, _)| target(group) == Some(topic))
}

/// Checks the dead-letter queue that changes to the queue `source` name, and lets its topic accept dead letters.
pub(crate) async fn prepare_target(call: &Call, source: &str, is_fifo: bool, changes: &Changes) -> Result<()> {
    let Some(Some(name)) = changes.get(DEAD_LETTER_TOPIC) else { return Ok(()) };
    let is_unchanged = call.sqs.queue(source).is_some_and(|queue| queue.dead_letter_topic() == Some(name));
    // A queue from `goatq queue create` may keep its dead-letter topic, which is no queue.
    if is_unchanged && accepts_dead_letters(&call.sqs.node.image(), name) {
        return Ok(());
    }
    let refuse = |reason| Err(invalid("RedrivePolicy", name, reason));
    match call.find(name).await? {
        None => return refuse("Dead letter target does not exist"),
        Some(target) if target.topic != target.name => return refuse("The dead-letter queue has no topic of its own"),
        Some(target) if target.is_fifo() != is_fifo => {
            return refuse("Dead-letter queue must be same type of queue as the source");
        }
        Some(target) if !allows(&target, source) => {
            return refuse("The target's RedriveAllowPolicy forbids this source");
        }
        Some(target) => target.check_writable()?,
    }
    if accepts_dead_letters(&call.sqs.node.image(), name) {
        return Ok(());
    }
    let configs = TARGET_CONFIGS.map(|(key, value)| config(key, Some(value))).into();
    call.alter(ConfigResource::topic(name.as_str()), configs).await
}
