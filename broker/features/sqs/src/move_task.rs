//! The stored state of move tasks. The metadata keeps the latest ones of each source, as one value.

use std::net::SocketAddr;

use goatq_metadata::decide::sqs::{SqsSubject, SwapSqsValue};
use goatq_metadata::image::MetadataImage;
use goatq_protocol::Uuid;
use serde::{Deserialize, Serialize};

use crate::call::retrying;
use crate::error::{Result, UNAVAILABLE};
use crate::service::Sqs;

/// How many tasks of a source SQS lists.
pub(crate) const MAX_TASKS: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Status {
    Running,
    Cancelling,
    Cancelled,
    Completed,
    Failed,
}

impl Status {
    pub(crate) fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Cancelling)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MoveTask {
    /// The source's name, a slash and a random id. Clients get it as a [`crate::task_handle`].
    pub(crate) handle: String,
    pub(crate) source: String,
    /// Without one, each message returns to the queue that it came from.
    pub(crate) destination: Option<String>,
    /// Messages per second.
    pub(crate) rate: Option<i64>,
    /// The user whose rights apply, its access key and its address.
    pub(crate) principal: String,
    pub(crate) key_id: Option<String>,
    pub(crate) peer: SocketAddr,
    pub(crate) started_ms: i64,
    pub(crate) to_move: i64,
    pub(crate) moved: i64,
    pub(crate) status: Status,
    pub(crate) failure: Option<String>,
}

fn parse(json: Option<&str>) -> Vec<MoveTask> {
    json.and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
}

/// Names the annotations that hold no valid list of tasks. The next task of that source replaces such a list.
pub fn unreadable_move_tasks(image: &MetadataImage) -> Vec<String> {
    SqsSubject::MoveTasks.unreadable::<Vec<MoveTask>>(image)
}

/// Returns the tasks whose source has this topic, the newest first.
pub(crate) fn tasks_of(image: &MetadataImage, topic_id: Uuid) -> Vec<MoveTask> {
    parse(SqsSubject::MoveTasks.get(image, &topic_id.to_string()))
}

/// Iterates over the active tasks and their topics.
pub(crate) fn active(image: &MetadataImage) -> impl Iterator<Item = (Uuid, MoveTask)> {
    SqsSubject::MoveTasks.all(image).filter_map(|(key, json)| {
        Some((key.parse().ok()?, parse(Some(json)).into_iter().next().filter(|task| task.status.is_active())?))
    })
}

/// Changes the tasks of a source atomically. `edit` may run several times, also on its own result.
pub(crate) async fn update<T>(sqs: &Sqs, topic_id: Uuid, edit: impl Fn(&mut Vec<MoveTask>) -> Result<T>) -> Result<T> {
    retrying(|| async {
        let subject = SqsSubject::MoveTasks;
        let key = topic_id.to_string();
        let expected = subject.get(&sqs.node.image(), &key).map(str::to_owned);
        let mut tasks = parse(expected.as_deref());
        let result = edit(&mut tasks)?;
        tasks.truncate(MAX_TASKS);
        let value = Some(serde_json::json!(tasks).to_string());
        let is_swapped = sqs.swap(SwapSqsValue { subject, key, expected, value }).await?;
        is_swapped.then_some(result).ok_or_else(|| UNAVAILABLE.because("Another request is changing the move task."))
    })
    .await
}
