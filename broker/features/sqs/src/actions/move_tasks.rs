//! StartMessageMoveTask, ListMessageMoveTasks and CancelMessageMoveTask. [`crate::mover`] runs the tasks.

use std::sync::Arc;

use goatq_metadata::image::{AclOperation, ResourceType};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, name_in_arn};
use crate::error::{INVALID_PARAMETER, NOT_FOUND, Result, invalid};
use crate::input::{in_range, required, to_json};
use crate::move_task::{self, MAX_TASKS, MoveTask, Status};
use crate::mover::check_destination;
use crate::queue::Queue;
use crate::text::uuid;
use crate::{redrive, task_handle};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    source_arn: String,
    destination_arn: Option<String>,
    max_number_of_messages_per_second: Option<i64>,
    max_results: Option<i64>,
    task_handle: String,
}

async fn find(call: &Call, parameter: &str, arn: &str) -> Result<Arc<Queue>> {
    let name =
        name_in_arn(required(parameter, arn)?).ok_or_else(|| invalid(parameter, arn, "It is not a queue's ARN"))?;
    let unknown =
        || NOT_FOUND.because(format!("The resource that you specified for the {parameter} parameter doesn't exist."));
    call.find(name).await?.ok_or_else(unknown)
}

pub(super) async fn start(call: &Call, request: Request) -> Result<Vec<u8>> {
    let rate = in_range("MaxNumberOfMessagesPerSecond", request.max_number_of_messages_per_second, 1..=500)?;
    let source = find(call, "SourceArn", &request.source_arn).await?;
    call.require_on_queue(AclOperation::Read, &source)?;
    source.check_writable()?;
    call.sqs.catch_up().await?;
    if !redrive::is_target(&call.sqs.node.image(), &source.topic) || source.group.single_active_consumer {
        return Err(INVALID_PARAMETER.because("Source queue must be configured as a Dead Letter Queue."));
    }
    let mut destination = None;
    if let Some(arn) = request.destination_arn.as_ref().filter(|arn| !arn.is_empty()) {
        let queue = find(call, "DestinationArn", arn).await?;
        check_destination(call, &source, &queue)?;
        destination = Some(queue.name.to_string());
    }
    let [to_move, ..] = call.count(&source).await?;
    let task = MoveTask {
        handle: format!("{}/{}", source.name, uuid(call.sqs.random())),
        source: source.name.to_string(),
        destination,
        rate,
        principal: call.user.channel.principal.clone(),
        key_id: call.key_id.clone(),
        peer: call.user.peer,
        started_ms: call.now_ms(),
        to_move,
        moved: 0,
        status: Status::Running,
        failure: None,
    };
    let started = move_task::update(&call.sqs, source.topic_id, |tasks| match tasks.first() {
        Some(latest) if latest.handle == task.handle => Ok(()),
        Some(latest) if latest.status.is_active() => Err(INVALID_PARAMETER.because(
            "There is already a task running. Only one active task is allowed for a source queue arn at a given time.",
        )),
        _ => {
            tasks.insert(0, task.clone());
            Ok(())
        }
    });
    started.await?;
    let details =
        format!("messages={to_move} destination={}", task.destination.as_deref().unwrap_or("(their sources)"));
    call.user.log_change("started move task", &task.handle, &details);
    to_json(&json!({ "TaskHandle": task_handle::for_client(call, &task) }))
}

pub(super) async fn list(call: &Call, request: Request) -> Result<Vec<u8>> {
    let limit = in_range("MaxResults", request.max_results, 1..=MAX_TASKS as i64)?.unwrap_or(1) as usize;
    let source = find(call, "SourceArn", &request.source_arn).await?;
    call.require(AclOperation::Describe, ResourceType::Group, &source.name)?;
    call.sqs.catch_up().await?;
    let tasks = move_task::tasks_of(&call.sqs.node.image(), source.topic_id);
    to_json(&json!({ "Results": Vec::from_iter(tasks.iter().take(limit).map(|task| describe(call, task))) }))
}

fn describe(call: &Call, task: &MoveTask) -> Value {
    let mut entry = json!({
        "TaskHandle": (task.status == Status::Running).then(|| task_handle::for_client(call, task)),
        "Status": task.status,
        "SourceArn": call.arn(&task.source),
        "DestinationArn": task.destination.as_ref().map(|name| call.arn(name)),
        "MaxNumberOfMessagesPerSecond": task.rate,
        "ApproximateNumberOfMessagesMoved": task.moved,
        "ApproximateNumberOfMessagesToMove": task.to_move,
        "FailureReason": task.failure,
        "StartedTimestamp": task.started_ms,
    });
    entry.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, value| !value.is_null()));
    entry
}

pub(super) async fn cancel(call: &Call, request: Request) -> Result<Vec<u8>> {
    let unknown = || NOT_FOUND.because("Task does not exist.");
    let malformed = || INVALID_PARAMETER.because("Value for parameter TaskHandle is invalid.");
    let handle = task_handle::to_stored(required("TaskHandle", &request.task_handle)?);
    let (name, _) = handle.split_once('/').ok_or_else(malformed)?;
    let source = find(call, "SourceArn", &call.arn(name)).await?;
    call.require_on_queue(AclOperation::Read, &source)?;
    call.sqs.catch_up().await?;
    let cancelled = move_task::update(&call.sqs, source.topic_id, |tasks| {
        let task = tasks.first_mut().filter(|task| task.handle == handle && task.status.is_active());
        let task = task.ok_or_else(unknown)?;
        task.status = Status::Cancelling;
        Ok(task.moved)
    });
    let moved = cancelled.await?;
    call.user.log_change("cancelled move task", &handle, "");
    to_json(&json!({ "ApproximateNumberOfMessagesMoved": moved }))
}
