//! QueueBacklog, a private request: purges, previews, exports and imports a queue's records in one partition.
//!
//! An export needs DESCRIBE on the group and the topic, as their offsets do. The rest needs READ, as an offset reset does.

use std::sync::Arc;

use bytes::Bytes;
use goatq_config::queue::{GroupQueue, TopicQueue};
use goatq_coordinator::share::state::ShareKey;
use goatq_metadata::image::AclOperation;
use goatq_net::{CloseReason, Outcome};
use goatq_partition::Partition;
use goatq_protocol::ErrorCode;
use goatq_protocol::wire::Versioned;
use goatq_queues::Loaded;
use goatq_queues::queue::{Preview, Queue};
use goatq_rpc::queue_backlog::{EXPORT, IMPORT, PREVIEW, PURGE, QueueBacklogRequest, QueueBacklogResponse, VERSION};

use super::RequestContext;
use super::common::group_membership::group_settings;
use super::common::partition_error::{find_leader_partition, report_read_error};
use super::common::share_state_error::to_wire_error;
use super::common::submit::{WireError, error_fields, refusal};

pub(super) async fn handle(cx: RequestContext, body: Bytes) -> Outcome {
    let request = match QueueBacklogRequest::from_bytes(body, VERSION) {
        Ok(request) => request,
        Err(error) => return Outcome::Close(CloseReason::InvalidRequest(error.to_string())),
    };
    cx.reply(&respond(&cx, request).await.unwrap_or_else(|error| {
        let (error_code, error_message) = error_fields(Some(error));
        QueueBacklogResponse { error_code, error_message, ..Default::default() }
    }))
}

async fn respond(cx: &RequestContext, request: QueueBacklogRequest) -> Result<QueueBacklogResponse, WireError> {
    let QueueBacklogRequest { operation, group, topic, partition: index, configs, snapshot } = request;
    let right = if operation == EXPORT { AclOperation::Describe } else { AclOperation::Read };
    cx.require_on_group(right, &group, "This")?;
    cx.require_on_topic(right, &topic, "This")?;
    let image = cx.node.image();
    let shares = &cx.node.shares;
    let id = image.topics.id_of(&topic).ok_or_else(|| refusal(ErrorCode::UnknownTopicOrPartition))?;
    let (key, is_read_only) =
        (ShareKey { group, topic: id, partition: index }, image.topics.mirrors().is_read_only(id));
    let leader = || find_leader_partition(cx, &topic, index, -1).map_err(refusal);
    let mut response = QueueBacklogResponse::default();
    match (operation, snapshot) {
        (EXPORT, _) if TopicQueue::of(&image, &topic).is_none() && GroupQueue::of(&image, &key.group).is_plain() => {}
        (EXPORT, _) => response.snapshot = shares.export(key).await.map_err(to_wire_error)?,
        (IMPORT, Some(snapshot)) if is_read_only => {
            shares.import(key, snapshot, leader()?.log_end_offset()).await.map_err(to_wire_error)?;
        }
        (PURGE, _) if !is_read_only => {
            let queue = load(cx, &key, &leader()?).await?;
            response.records = queue.purge().await.map_err(to_wire_error)?;
            let details = format_args!("topic={topic} partition={index} records={}", response.records);
            cx.log_change("purged queue", &key.group, details);
        }
        (PREVIEW, _) if is_read_only => {}
        (PREVIEW, _) => {
            let partition = leader()?;
            let queue = load(cx, &key, &partition).await?;
            let preview = shares.preview((&key.group, &partition), &queue, &configs).await;
            let Preview { removed, unexamined } =
                preview.map_err(|error| refusal(report_read_error(&partition, &error)))?;
            (response.records, response.unexamined) = (removed, unexamined);
        }
        (PURGE, _) => {
            return Err((ErrorCode::PolicyViolation, "The queue follows a mirror's source; purge it there.".into()));
        }
        _ => {
            return Err((
                ErrorCode::InvalidRequest,
                format!("Operation {operation} is unknown, or does not apply.").into(),
            ));
        }
    }
    Ok(response)
}

pub(super) async fn load(
    cx: &RequestContext,
    key: &ShareKey,
    partition: &Arc<Partition>,
) -> Result<Arc<Queue>, WireError> {
    let rules = group_settings(cx, &key.group).share;
    match cx.node.shares.get_or_load(key.clone(), partition, &rules).await.map_err(to_wire_error)? {
        Loaded::Queue(queue) => Ok(queue),
        Loaded::Plain(_) => {
            Err((ErrorCode::InvalidGroupId, "The share group is no queue; use `goatq group reset-offsets`.".into()))
        }
    }
}
