//! CreateQueue.
//!
//! One change of the group's configs creates the queue. It comes last, so that the request can be repeated after a
//! failure. Workers that start together send it at the same time.

use std::collections::BTreeMap;

use goatq_config::queue::registry::{self, NEW_TOPIC_CONFIGS, NO_DELIVERY_LIMIT};
use goatq_config::schemas;
use goatq_config::sqs::{self, FIFO_SUFFIX};
use goatq_metadata::image::{ConfigResource, TopicImage};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use goatq_protocol::message::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use goatq_protocol::message::{FindCoordinatorRequest, ListGroupsRequest};
use serde::Deserialize;
use serde_json::json;

use super::tags;
use crate::attributes::{self, Changes, LOCK_DURATION, TTL, set, to_configs};
use crate::call::{Call, retrying, send, single};
use crate::error::{Error, INVALID_PARAMETER, NAME_EXISTS, Result, UNAVAILABLE, check};
use crate::input::to_json;
use crate::leaders::leader_of;
use crate::queue::{self, Queue};
use crate::text::is_name;
use crate::{record, redrive, retention};

/// Fits SQS's largest batch with its headers.
const MAX_BATCH_BYTES: &str = "2097152";
/// The most that the config allows, so that only time ends the deduplication window. The node bounds its memory.
const MAX_DEDUPLICATED: &str = "100000000";
const LATEST: i64 = -1;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Create {
    queue_name: String,
    attributes: Option<BTreeMap<String, String>>,
    #[serde(rename = "tags", alias = "Tags")]
    tags: Option<BTreeMap<String, String>>,
}

pub(super) async fn create(call: &Call, request: Create) -> Result<Vec<u8>> {
    let name = &*request.queue_name;
    let attributes = request.attributes.unwrap_or_default();
    let is_fifo = attributes.get("FifoQueue").is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    check_name(name, is_fifo)?;
    let wanted = attributes::changes(&attributes, is_fifo)?;
    let tags = tags::encode(name, &request.tags.unwrap_or_default())?;
    let mut refusal = None;
    if call.find(name).await?.is_none() {
        let mut changes = defaults(name, is_fifo, call.now_ms());
        changes.extend(wanted.clone().into_iter().chain((!tags.is_empty()).then(|| set(sqs::TAGS, tags))));
        match set_up(call, name, is_fifo, changes).await {
            // What is in the way may be the work of another request for the same queue.
            Err(error) if error.kind == NAME_EXISTS => refusal = Some(error),
            result => result?,
        }
    }
    let queue = call.find(name).await?.ok_or_else(|| refusal.unwrap_or_else(|| taken(name, "a Kafka share group")))?;
    if queue.is_fifo() != is_fifo {
        return Err(differs("FifoQueue"));
    }
    check_same(call, &queue, wanted)?;
    to_json(&json!({ "QueueUrl": call.url(name) }))
}

fn check_name(name: &str, is_fifo: bool) -> Result<()> {
    if is_fifo && !(name.len() <= 80 && name.strip_suffix(FIFO_SUFFIX).is_some_and(is_name)) {
        return Err(INVALID_PARAMETER.because(
            "The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, must end with \
             .fifo suffix and be 1 to 80 in length.",
        ));
    }
    if !is_fifo && !is_name(name) {
        return Err(INVALID_PARAMETER
            .because("Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"));
    }
    if name == schemas::TOPIC {
        return Err(taken(name, "the schema registry"));
    }
    Ok(())
}

fn defaults(name: &str, is_fifo: bool, now_ms: i64) -> Changes {
    Changes::from([
        set(registry::TOPICS, name),
        set("share.auto.offset.reset", "earliest"),
        set("share.isolation.level", "read_committed"),
        set(redrive::DELIVERY_LIMIT, NO_DELIVERY_LIMIT),
        set(LOCK_DURATION, 30_000),
        set(TTL, 4 * 86_400_000),
        set(sqs::CREATED, now_ms),
        if is_fifo { set("queue.ordering", "key") } else { set("queue.fairness.header", record::GROUP_ID) },
    ])
}

fn taken(name: &str, by: &str) -> Error {
    NAME_EXISTS.because(format!("The name {name} belongs to {by}, and not to an SQS queue. Choose another name."))
}

/// Refuses attributes that an existing queue does not have.
fn check_same(call: &Call, queue: &Queue, wanted: Changes) -> Result<()> {
    let node = &call.sqs.node;
    let image = call.sqs.node.image();
    let mut overrides = queue::overrides(&image, &queue.name);
    overrides.retain(|key, _| !wanted.contains_key(key));
    overrides.extend(wanted.into_iter().filter_map(|(key, value)| Some((key, value?))));
    let Some(changed) = Queue::build(&image, &node.config, &queue.name, &overrides) else { return Ok(()) };
    let is = attributes::describe(call, queue);
    let would_be = attributes::describe(call, &changed);
    let differing = is.keys().chain(would_be.keys()).find(|name| is.get(*name) != would_be.get(*name));
    differing.map_or(Ok(()), |name| Err(differs(name)))
}

fn differs(attribute: &str) -> Error {
    NAME_EXISTS
        .because(format!("A queue already exists with the same name and a different value for attribute {attribute}"))
}

async fn set_up(call: &Call, name: &str, is_fifo: bool, mut changes: Changes) -> Result<()> {
    let group = ConfigResource::group(name);
    call.validate(group.clone(), to_configs(&changes)).await?;
    retrying(|| check_group(call, name)).await?;
    redrive::prepare_target(call, name, is_fifo, &changes).await?;
    let stored = queue::overrides(&call.sqs.node.image(), name);
    let retention = retention::period_ms(&changes).map(|ms| retention::topic_configs(call, ms)).unwrap_or_default();
    retrying(|| create_topic(call, name, is_fifo, &retention)).await?;
    // A queue that had only lost its topic gets the new attributes.
    if call.sqs.queue(name).is_none() || stored == queue::overrides(&call.sqs.node.image(), name) {
        // The configs of a deleted group remain, and could filter the new queue's messages.
        for key in stored.into_keys() {
            changes.entry(key).or_default();
        }
        call.alter(group, to_configs(&changes)).await?;
    }
    let queue = call.sqs.queue(name).ok_or_else(|| taken(name, "a Kafka share group"))?;
    let unstarted = |error: Error| {
        error
            .kind
            .because(format!("The queue is set up, but has not started; see `goatq cluster doctor`. {}", error.message))
    };
    call.count(&queue).await.map(drop).map_err(unstarted)
}

/// Refuses a name that a group has, unless it is an SQS queue that has lost its topic.
async fn check_group(call: &Call, name: &str) -> Result<()> {
    let stored = queue::overrides(&call.sqs.node.image(), name);
    match stored.get(registry::TOPICS) {
        Some(topics) if topics == name && stored.contains_key(sqs::CREATED) && call.sqs.queue(name).is_none() => {
            return Ok(());
        }
        Some(topics) if !topics.trim().is_empty() => return Err(taken(name, "a Kafka share group")),
        _ => {}
    }
    let coordinator = coordinator(call, name).await?;
    let listed = send(&call.user, Some(coordinator), &ListGroupsRequest::default(), 4).await?;
    check(listed.error_code, None)?;
    if listed.groups.iter().any(|group| group.group_id == name) { Err(taken(name, "a Kafka group")) } else { Ok(()) }
}

pub(super) async fn coordinator(call: &Call, group: &str) -> Result<i32> {
    let found = send(&call.user, None, &FindCoordinatorRequest { key: group.into(), ..Default::default() }, 3).await?;
    check(found.error_code, found.error_message.as_deref()).map(|()| found.node_id)
}

/// Creates the topic, or finds the one that an unfinished creation has left.
async fn create_topic(call: &Call, name: &str, is_fifo: bool, retention: &Changes) -> Result<()> {
    let mut configs = BTreeMap::from(NEW_TOPIC_CONFIGS);
    configs.extend(retention.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?))));
    configs.extend(is_fifo.then_some(("queue.deduplication.max.records", MAX_DEDUPLICATED)));
    configs.extend([("max.message.bytes", MAX_BATCH_BYTES), ("cleanup.policy", "delete")]);
    // The redrive policies that named a deleted queue apply to the new one.
    if redrive::is_target(&call.sqs.node.image(), name) {
        configs.extend(redrive::TARGET_CONFIGS);
    }
    let topics = vec![CreatableTopic {
        name: name.into(),
        // Each partition deduplicates on its own.
        num_partitions: if is_fifo { 1 } else { -1 },
        replication_factor: -1,
        assignments: Vec::new(),
        configs: configs
            .into_iter()
            .map(|(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) })
            .collect(),
    }];
    let request = CreateTopicsRequest { topics, timeout_ms: 10_000, validate_only: false };
    let result = single(send(&call.user, None, &request, 7).await?.topics)?;
    if result.error_code != ErrorCode::TopicAlreadyExists.code() {
        return check(result.error_code, result.error_message.as_deref());
    }
    call.sqs.catch_up().await?;
    let image = call.sqs.node.image();
    let resource = ConfigResource::topic(name);
    let is_own = NEW_TOPIC_CONFIGS.iter().all(|(key, value)| image.configs.value(&resource, key) == Some(value))
        && registry::all(&image).all(|(group, topic)| topic != name || group == name);
    match image.topics.by_name(name).filter(|_| is_own) {
        // Old records would become messages again.
        Some(topic) if is_unused(call, topic).await? => Ok(()),
        _ => Err(NAME_EXISTS.because(format!(
            "The name {name} belongs to a Kafka topic. Choose another name, delete the topic, or make its records \
             messages with `goatq queue create {name}`."
        ))),
    }
}

async fn is_unused(call: &Call, topic: &TopicImage) -> Result<bool> {
    for partition_index in 0..topic.partition_count() {
        let leader =
            leader_of(topic, partition_index).ok_or_else(|| UNAVAILABLE.because("The queue's topic has no leader."))?;
        let partitions = vec![ListOffsetsPartition { partition_index, current_leader_epoch: -1, timestamp: LATEST }];
        let topics = vec![ListOffsetsTopic { name: topic.name.clone(), partitions }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let end = single(single(send(&call.user, Some(leader), &request, 6).await?.topics)?.partitions)?;
        check(end.error_code, None)?;
        if end.offset > 0 {
            return Ok(false);
        }
    }
    Ok(true)
}
