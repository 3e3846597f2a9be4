//! DeleteRecords (key 21, versions 0-2): advances the log start offset (KIP-107). The records count as deleted, and the
//! broker responds, once every replica on a live broker has advanced too.

use std::sync::Arc;
use std::time::Duration;

use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use goatq_storage::error::LogError;
use tokio::time::Instant;

use super::RequestContext;
use super::common::partition_error::{find_leader_partition, is_internal};
use crate::partition::Partition;
use crate::replica::in_sync::broker_status;
use crate::runtime::purgatory::Signal;

/// Offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// How often to recheck replica liveness, which bounds the wait for a broker that has died.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A partition whose local log start offset has been advanced to `offset`.
struct Deleted {
    partition: Arc<Partition>,
    offset: i64,
}

pub(crate) async fn handle(cx: &RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    // Delete locally from every partition before waiting for any followers.
    let pending: Vec<_> = request
        .topics
        .into_iter()
        .map(|topic| {
            let partitions: Vec<_> = topic
                .partitions
                .iter()
                .map(|requested| (requested.partition_index, delete(cx, &topic.name, requested)))
                .collect();
            (topic.name, partitions)
        })
        .collect();
    let mut topics = Vec::with_capacity(pending.len());
    for (name, pending) in pending {
        let mut partitions = Vec::with_capacity(pending.len());
        for (partition_index, deleted) in pending {
            let (low_watermark, error) = match deleted {
                Ok(deleted) => wait_for_low_watermark(cx, &deleted, deadline).await,
                Err(error) => (-1, error),
            };
            partitions.push(DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: error.code() });
        }
        topics.push(DeleteRecordsTopicResult { name, partitions });
    }
    DeleteRecordsResponse { topics, ..DeleteRecordsResponse::default() }
}

fn delete(cx: &RequestContext, topic: &str, requested: &DeleteRecordsPartition) -> Result<Deleted, ErrorCode> {
    cx.check_topic(AclOperation::Delete, topic)?;
    if is_internal(topic) && cx.node.image().topics.by_name(topic).is_some() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = find_leader_partition(cx, topic, requested.partition_index, -1)?;
    let config = partition.config();
    if (config.compact && !config.delete) || partition.is_mirrored() {
        return Err(ErrorCode::PolicyViolation);
    }
    let high_watermark = partition.high_watermark();
    let offset = if requested.offset == HIGH_WATERMARK { high_watermark } else { requested.offset };
    if offset < 0 || offset > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    partition.log().advance_start_offset(offset, high_watermark).map_err(|error| match error {
        LogError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        error => {
            tracing::error!(?partition, %error, "DeleteRecords failed to advance the log start offset; returning KAFKA_STORAGE_ERROR");
            ErrorCode::KafkaStorageError
        }
    })?;
    partition.nudge_readers();
    cx.log_change("deleted records", topic, format_args!("partition={} before_offset={offset}", partition.index()));
    Ok(Deleted { partition, offset })
}

/// Waits until the low watermark reaches the requested offset or the deadline passes, then returns the low watermark.
async fn wait_for_low_watermark(cx: &RequestContext, deleted: &Deleted, deadline: Instant) -> (i64, ErrorCode) {
    let Deleted { partition, offset } = deleted;
    loop {
        // Register before checking, so that an update in between is not missed.
        let signal = Signal::default();
        let _watch = partition.watch_log_starts(&signal);
        let image = cx.node.image();
        let replicas = image.topics.by_id(&partition.topic_id()).and_then(|topic| topic.partition(partition.index()));
        let is_lost = |node| replicas.is_some_and(|replicas| replicas.is_lost(node));
        let is_alive = |node| !is_lost(node) && broker_status(&image, node).is_some_and(|standing| standing.may_join);
        let Some(low_watermark) = partition.low_watermark(is_alive) else {
            return (-1, ErrorCode::NotLeaderOrFollower);
        };
        if low_watermark >= *offset {
            return (low_watermark, ErrorCode::None);
        }
        let now = Instant::now();
        if now >= deadline {
            return (low_watermark, ErrorCode::RequestTimedOut);
        }
        if cx.connection.timer.limit(deadline.min(now + POLL_INTERVAL), signal.woken()).await.is_none() {
            // A fetch that was in flight during the deletion may have given the follower the old log start offset.
            partition.nudge_readers();
        }
    }
}
