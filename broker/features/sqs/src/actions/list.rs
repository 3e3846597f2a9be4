//! GetQueueUrl, ListQueues and ListDeadLetterSourceQueues.

use std::collections::BTreeSet;

use goatq_config::queue::registry;
use goatq_metadata::image::{AclOperation, ResourceType};
use serde::Deserialize;
use serde_json::{Map, json};

use crate::call::Call;
use crate::error::{Result, no_queue};
use crate::input::{in_range, required, to_json};
use crate::queue::Queue;

const MAX_RESULTS: i64 = 1_000;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    queue_name: String,
    queue_url: String,
    queue_name_prefix: Option<String>,
    /// The last name of the previous page.
    next_token: Option<String>,
    max_results: Option<i64>,
}

pub(super) async fn url(call: &Call, request: Request) -> Result<Vec<u8>> {
    let queue = call.find(required("QueueName", &request.queue_name)?).await?.ok_or_else(no_queue)?;
    to_json(&json!({ "QueueUrl": call.url(&queue.name) }))
}

pub(super) async fn queues(call: &Call, request: Request) -> Result<Vec<u8>> {
    // Without a controller, this broker's metadata is the latest that anyone can act on.
    let _ = call.sqs.catch_up().await;
    let (urls, mut page) = page(call, &request, |_| true)?;
    page.extend((!urls.is_empty()).then(|| ("QueueUrls".to_owned(), json!(urls))));
    to_json(&page)
}

pub(super) async fn sources(call: &Call, request: Request) -> Result<Vec<u8>> {
    let target = call.queue(&request.queue_url).await?;
    call.require(AclOperation::Describe, ResourceType::Group, &target.name)?;
    let (urls, mut page) = page(call, &request, |queue| queue.dead_letter_topic() == Some(&target.topic))?;
    page.insert("queueUrls".to_owned(), json!(urls));
    to_json(&page)
}

/// Returns the URLs of the wanted queues that the user may know of, and a response with the next page's token.
fn page(
    call: &Call,
    request: &Request,
    is_wanted: impl Fn(&Queue) -> bool,
) -> Result<(Vec<String>, Map<String, serde_json::Value>)> {
    let limit = in_range("MaxResults", request.max_results, 1..=MAX_RESULTS)?.unwrap_or(MAX_RESULTS) as usize;
    let prefix = request.queue_name_prefix.as_deref().unwrap_or_default();
    let after = request.next_token.as_deref();
    let image = call.sqs.node.image();
    let mut names = BTreeSet::new();
    names.extend(
        registry::all(&image).map(|(name, _)| name).filter(|name| name.starts_with(prefix) && Some(*name) > after),
    );
    let mut found =
        names.into_iter().filter(|name| call.sqs.queue(name).is_some_and(|it| is_wanted(&it) && call.may_see(&it)));
    let listed: Vec<_> = found.by_ref().take(limit).collect();
    // SQS gives a token only with MaxResults, and otherwise truncates the list.
    let token = found.next().and(listed.last()).map(|last| ("NextToken".to_owned(), json!(last)));
    Ok((listed.iter().map(|name| call.url(name)).collect(), token.into_iter().collect()))
}
