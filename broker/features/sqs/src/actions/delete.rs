//! PurgeQueue and DeleteQueue.

use goatq_config::queue::registry;
use goatq_config::sqs::CREATED;
use goatq_metadata::image::{AclOperation, ConfigResource, ResourceType};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use goatq_protocol::message::{DeleteGroupsRequest, ShareGroupDescribeRequest};
use goatq_rpc::queue_messages::PURGE;

use super::create::coordinator;
use super::{OnQueue, done};
use crate::call::{Call, config, retrying, send, single};
use crate::error::{Error, PURGE_IN_PROGRESS, Result, UNSUPPORTED, check};
use crate::queue::{self, Queue};

pub(super) async fn purge(call: &Call, request: OnQueue) -> Result<Vec<u8>> {
    let queue = call.queue(&request.queue_url).await?;
    call.require_on_queue(AclOperation::Read, &queue)?;
    queue.check_writable()?;
    if call.ask_all(PURGE, &queue).await?.iter().any(|response| response.is_limited) {
        let message = format!("Only one PurgeQueue operation on {} is allowed every 60 seconds.", queue.name);
        return Err(PURGE_IN_PROGRESS.because(message));
    }
    done()
}

/// Deletes the topic first. Without its group, the topic's finished messages could return in a new queue.
pub(super) async fn delete(call: &Call, request: OnQueue) -> Result<Vec<u8>> {
    let queue = call.queue_to_change(&request.queue_url).await?;
    call.require(AclOperation::Delete, ResourceType::Group, &queue.name)?;
    call.require(AclOperation::AlterConfigs, ResourceType::Group, &queue.name)?;
    let image = call.sqs.node.image();
    if queue.sqs.created_ms.is_none() || queue.topic != queue.name {
        return Err(refusal(&queue, "the SQS API did not create it with its topic"));
    }
    if registry::all(&image).any(|(group, topic)| queue.topic == topic && queue.name != group) {
        return Err(refusal(&queue, "another queue reads its topic"));
    }
    retrying(|| check_workers(call, &queue)).await?;
    retrying(|| delete_topic(call, &queue)).await?;
    retrying(|| delete_group(call, &queue)).await?;
    let stored = queue::overrides(&call.sqs.node.image(), &queue.name);
    if stored.get(CREATED) == queue::overrides(&image, &queue.name).get(CREATED) {
        call.alter(ConfigResource::group(&*queue.name), stored.keys().map(|key| config(key, None)).collect()).await?;
    }
    done()
}

fn refusal(queue: &Queue, reason: &str) -> Error {
    UNSUPPORTED.because(format!("Queue {} stays, because {reason}. Use `goatq queue delete`.", queue.name))
}

/// Like [`check`], but accepts the code that says that the resource is gone.
fn check_unless(gone: ErrorCode, code: i16, message: Option<&str>) -> Result<()> {
    if code == gone.code() { Ok(()) } else { check(code, message) }
}

async fn check_workers(call: &Call, queue: &Queue) -> Result<()> {
    let request = ShareGroupDescribeRequest { group_ids: vec![queue.name.clone()], ..Default::default() };
    let group = single(send(&call.user, Some(coordinator(call, &queue.name).await?), &request, 1).await?.groups)?;
    check_unless(ErrorCode::GroupIdNotFound, group.error_code, group.error_message.as_deref())?;
    if group.members.is_empty() { Ok(()) } else { Err(refusal(queue, "it has Kafka workers, which must stop first")) }
}

async fn delete_topic(call: &Call, queue: &Queue) -> Result<()> {
    let topics = vec![DeleteTopicState { name: None, topic_id: queue.topic_id }];
    let request = DeleteTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() };
    let result = single(send(&call.user, None, &request, 6).await?.responses)?;
    check_unless(ErrorCode::UnknownTopicId, result.error_code, result.error_message.as_deref())
}

async fn delete_group(call: &Call, queue: &Queue) -> Result<()> {
    // Another client may already have created the queue again.
    if call.sqs.queue(&queue.name).is_some() {
        return Ok(());
    }
    let request = DeleteGroupsRequest { groups_names: vec![queue.name.clone()] };
    let result = single(send(&call.user, Some(coordinator(call, &queue.name).await?), &request, 2).await?.results)?;
    check_unless(ErrorCode::GroupIdNotFound, result.error_code, result.error_message.as_deref())
}
