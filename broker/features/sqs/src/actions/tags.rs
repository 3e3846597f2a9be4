//! TagQueue, UntagQueue and ListQueueTags.
//!
//! The tags are a list in one group config. Changes append and subtract items, so concurrent ones all apply. Of several
//! items with one key, the last counts.

use std::collections::BTreeMap;
use std::sync::Arc;

use goatq_config::check::list_items;
use goatq_config::sqs::TAGS;
use goatq_metadata::image::{AclOperation, ConfigResource, ResourceType};
use goatq_protocol::message::incremental_alter_configs::AlterableConfig;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;
use serde_json::json;

use super::{OnQueue, done};
use crate::call::Call;
use crate::error::{INVALID_PARAMETER, Result, missing};
use crate::input::to_json;
use crate::queue::Queue;

const MAX_TAGS: usize = 50;
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b',').add(b'=');
// Kafka's operations on a list config.
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const INVALID_KEY: &str = "Tag keys must be between 1 and 128 characters in length.";

type Tags = BTreeMap<String, String>;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    queue_url: String,
    tags: Tags,
    tag_keys: Vec<String>,
}

/// Checks tags, and returns them as a list.
pub(super) fn encode(queue: &str, tags: &Tags) -> Result<String> {
    if tags.len() > MAX_TAGS {
        return Err(INVALID_PARAMETER.because(format!("Too many tags added for queue {queue}.")));
    }
    let item = |(key, value): (&String, &String)| match (key.chars().count(), value.chars().count()) {
        (1..=128, ..=256) => {
            Ok(format!("{}={}", utf8_percent_encode(key, ESCAPED), utf8_percent_encode(value, ESCAPED)))
        }
        (1..=128, _) => Err(INVALID_PARAMETER.because("Tag values must be at most 256 characters in length.")),
        _ => Err(INVALID_PARAMETER.because(INVALID_KEY)),
    };
    Ok(tags.iter().map(item).collect::<Result<Vec<_>>>()?.join(","))
}

fn decode(item: &str) -> (String, String) {
    let text = |encoded| percent_decode_str(encoded).decode_utf8_lossy().into_owned();
    let (key, value) = item.split_once('=').unwrap_or((item, ""));
    (text(key), text(value))
}

fn stored(queue: &Queue) -> Tags {
    let mut tags = Tags::new();
    tags.extend(list_items(&queue.sqs.tags).map(decode));
    tags
}

pub(super) async fn list(call: &Call, request: OnQueue) -> Result<Vec<u8>> {
    let queue = call.queue(&request.queue_url).await?;
    call.require(AclOperation::DescribeConfigs, ResourceType::Group, &queue.name)?;
    let tags = stored(&queue);
    if tags.is_empty() { done() } else { to_json(&json!({ "Tags": tags })) }
}

pub(super) async fn tag(call: &Call, Request { queue_url, tags, .. }: Request) -> Result<Vec<u8>> {
    let queue = open(call, &queue_url).await?;
    if tags.is_empty() {
        return Err(missing("Tags"));
    }
    let mut all = stored(&queue);
    all.extend(tags.clone());
    encode(&queue.name, &all)?;
    change(call, &queue, APPEND, encode(&queue.name, &tags)?).await?;
    remove(call, &queue, |key, value| tags.get(key).is_some_and(|new| new != value)).await
}

pub(super) async fn untag(call: &Call, Request { queue_url, tag_keys, .. }: Request) -> Result<Vec<u8>> {
    let queue = open(call, &queue_url).await?;
    if tag_keys.is_empty() {
        return Err(INVALID_PARAMETER.because(INVALID_KEY));
    }
    remove(call, &queue, |key, _| tag_keys.iter().any(|it| it == key)).await
}

async fn open(call: &Call, url: &str) -> Result<Arc<Queue>> {
    let queue = call.queue_to_change(url).await?;
    call.require(AclOperation::AlterConfigs, ResourceType::Group, &queue.name).map(|()| queue)
}

async fn remove(call: &Call, queue: &Queue, is_obsolete: impl Fn(&str, &str) -> bool) -> Result<Vec<u8>> {
    let mut obsolete = Vec::new();
    for item in list_items(&queue.sqs.tags) {
        let (key, value) = decode(item);
        obsolete.extend(is_obsolete(&key, &value).then_some(item));
    }
    if !obsolete.is_empty() {
        change(call, queue, SUBTRACT, obsolete.join(",")).await?;
    }
    done()
}

async fn change(call: &Call, queue: &Queue, config_operation: i8, items: String) -> Result<()> {
    let change = AlterableConfig { name: TAGS.into(), config_operation, value: Some(items.into()) };
    call.alter(ConfigResource::group(&*queue.name), vec![change]).await
}
