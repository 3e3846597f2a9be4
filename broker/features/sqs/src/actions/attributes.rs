//! GetQueueAttributes and SetQueueAttributes.

use std::collections::BTreeMap;

use goatq_config::sqs;
use goatq_metadata::image::{AclOperation, ConfigResource, ResourceType};
use serde::Deserialize;
use serde_json::json;

use super::done;
use crate::attributes::{self, COUNTS, OPTIONAL, to_configs};
use crate::call::Call;
use crate::error::{Result, missing};
use crate::input::to_json;
use crate::{redrive, retention};

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Request {
    queue_url: String,
    attribute_names: Option<Vec<String>>,
    attributes: BTreeMap<String, String>,
}

pub(super) async fn get(call: &Call, request: Request) -> Result<Vec<u8>> {
    let queue = call.queue(&request.queue_url).await?;
    call.require(AclOperation::Describe, ResourceType::Group, &queue.name)?;
    let names = request.attribute_names.unwrap_or_default();
    let mut all = attributes::describe(call, &queue);
    let is_known =
        |name: &str| name == "All" || all.contains_key(name) || COUNTS.contains(&name) || OPTIONAL.contains(&name);
    if let Some(name) = names.iter().find(|name| !is_known(name)) {
        return Err(attributes::unknown(name));
    }
    let is_wanted = |name: &str| names.iter().any(|it| it == "All" || it == name);
    if COUNTS.into_iter().any(is_wanted) {
        all.extend(COUNTS.into_iter().zip(call.count(&queue).await?.map(|count| count.to_string())));
    }
    all.retain(|name, _| is_wanted(name));
    if all.is_empty() { done() } else { to_json(&json!({ "Attributes": all })) }
}

pub(super) async fn set(call: &Call, request: Request) -> Result<Vec<u8>> {
    let queue = call.queue_to_change(&request.queue_url).await?;
    if request.attributes.is_empty() {
        return Err(missing("Attributes"));
    }
    let mut changes = attributes::changes(&request.attributes, queue.is_fifo())?;
    changes.extend([attributes::set(sqs::MODIFIED, call.now_ms())]);
    let group = ConfigResource::group(&*queue.name);
    call.validate(group.clone(), to_configs(&changes)).await?;
    redrive::prepare_target(call, &queue.name, queue.is_fifo(), &changes).await?;
    retention::follow(call, &queue, &changes).await?;
    call.alter(group, to_configs(&changes)).await?;
    done()
}
