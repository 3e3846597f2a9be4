//! DeleteRecords (key 21, versions 0-2): advances the log start offset (KIP-107). The records count as deleted, and the
//! broker responds, once every replica on a live broker has the new offset on disk, and the metadata has it for the
//! others.

use std::sync::Arc;
use std::time::Duration;

use goatq_cluster::replica::in_sync::low_watermark;
use goatq_cluster::tiering::TierError;
use goatq_config::schemas::TOPIC as SCHEMAS;
use goatq_metadata::decide::log_starts::{LogStart, RecordLogStarts};
use goatq_metadata::image::AclOperation;
use goatq_partition::{Partition, Writer};
use goatq_protocol::message::delete_records::{
    DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteRecordsTopicResult,
};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_runtime::purgatory::Signal;
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::error::LogError;
use tokio::time::{Instant, timeout_at};

use super::RequestContext;
use super::common::partition_error::{find_leader_partition, is_internal, leader_code};

/// Offset that stands for the high watermark.
const HIGH_WATERMARK: i64 = -1;
/// How often to recheck replica liveness, which bounds the wait for a broker that has died.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The most partitions in one entry of the metadata log.
const MAX_RECORDED: usize = 1000;

/// A partition whose records below `offset` are being deleted.
struct Deleted {
    partition: Arc<Partition>,
    offset: i64,
    leader_epoch: i32,
    /// Whether the manifest of a tiered partition still has to record the offset.
    is_tiered: bool,
}

impl Deleted {
    /// Returns what the metadata must still record for other replicas.
    fn unrecorded(&self, cx: &RequestContext) -> Option<(Uuid, i32, LogStart)> {
        let topic_id = self.partition.topic_id();
        let index = self.partition.index();
        let start = LogStart { offset: self.offset, leader_epoch: self.leader_epoch };
        let is_needed = !self.is_tiered && self.partition.is_replicated();
        (is_needed && start.is_unrecorded(&cx.node.image(), topic_id, index)).then_some((topic_id, index, start))
    }
}

pub(crate) async fn handle(cx: &RequestContext, request: DeleteRecordsRequest) -> DeleteRecordsResponse {
    let deadline = Instant::now() + Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let keeps_schemas = request.topics.iter().any(|topic| topic.name == SCHEMAS)
        && Box::pin(cx.node.schemas.needs_topic(SCHEMAS)).await;
    // Delete locally from every partition before waiting for any followers.
    let mut pending = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            partitions.push((requested.partition_index, delete(cx, &topic.name, requested, keeps_schemas).await));
        }
        pending.push((topic.name, partitions));
    }
    let unrecorded: Vec<_> = pending
        .iter()
        .flat_map(|(_, partitions)| partitions)
        .filter_map(|(_, deleted)| deleted.as_ref().ok()?.unrecorded(cx))
        .collect();
    for starts in unrecorded.chunks(MAX_RECORDED) {
        // The image shows what took effect.
        let _ = timeout_at(deadline, Box::pin(cx.node.controller.submit(RecordLogStarts(starts.to_vec())))).await;
    }
    let mut topics = Vec::with_capacity(pending.len());
    for (name, pending) in pending {
        let mut partitions = Vec::with_capacity(pending.len());
        for (partition_index, deleted) in pending {
            let (low_watermark, error) = match deleted {
                Ok(deleted) => complete(cx, &deleted, deadline).await,
                Err(error) => (-1, error),
            };
            partitions.push(DeleteRecordsPartitionResult { partition_index, low_watermark, error_code: error.code() });
        }
        topics.push(DeleteRecordsTopicResult { name, partitions });
    }
    DeleteRecordsResponse { topics, ..DeleteRecordsResponse::default() }
}

async fn delete(
    cx: &RequestContext,
    topic: &str,
    requested: &DeleteRecordsPartition,
    keeps_schemas: bool,
) -> Result<Deleted, ErrorCode> {
    cx.check_topic(AclOperation::Delete, topic)?;
    if is_internal(topic) && cx.node.image().topics.by_name(topic).is_some() {
        return Err(ErrorCode::InvalidTopicException);
    }
    let partition = find_leader_partition(cx, topic, requested.partition_index, -1)?;
    let permit = partition.permit(Writer::Internal).await.map_err(|_| ErrorCode::KafkaStorageError)?;
    let config = partition.config();
    if (config.compact && !config.delete) || partition.is_mirrored() || (keeps_schemas && topic == SCHEMAS) {
        return Err(ErrorCode::PolicyViolation);
    }
    let is_tiered = partition.is_tiered();
    let leader_epoch = partition.leader_epoch();
    partition.check_leader(-1).map_err(leader_code)?;
    let high_watermark = partition.high_watermark();
    let offset = if requested.offset == HIGH_WATERMARK { high_watermark } else { requested.offset };
    if offset < 0 || offset > high_watermark {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    let details = format_args!("partition={} before_offset={offset}", partition.index());
    if topic.ends_with("-repartition") {
        // Kafka Streams trims these topics twice a minute, which would bury the other changes.
        cx.log_line("deleted records", topic, details);
    } else {
        cx.log_change("deleted records", topic, details);
    }
    if is_tiered {
        return Ok(Deleted { partition, offset, leader_epoch, is_tiered });
    }
    permit.advance_start_offset(offset).map_err(|error| match error {
        LogError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        error => {
            log_limited!(partition.log_limiter, error, ?partition, %error, "DeleteRecords failed to advance the log start offset; returning KAFKA_STORAGE_ERROR");
            ErrorCode::KafkaStorageError
        }
    })?;
    partition.nudge_readers();
    Ok(Deleted { partition, offset, leader_epoch, is_tiered })
}

/// Completes a deletion, and returns the low watermark.
async fn complete(cx: &RequestContext, deleted: &Deleted, deadline: Instant) -> (i64, ErrorCode) {
    let Deleted { partition, offset, leader_epoch, is_tiered } = deleted;
    if *is_tiered {
        match Box::pin(cx.node.tiering.change(partition, *leader_epoch, *offset, None)).await {
            Ok(()) => {}
            Err(TierError::Rejected(_)) => return (-1, ErrorCode::NotLeaderOrFollower),
            Err(_) => return (-1, ErrorCode::RequestTimedOut),
        }
    } else if let Some(dir) = cx.node.directories.of(partition.topic(), partition.index()).cloned() {
        // The other replicas may have committed the records without this disk.
        if timeout_at(deadline, partition.wait_durable_below(*offset)).await.is_err() {
            return (-1, ErrorCode::RequestTimedOut);
        }
        let log = partition.log();
        let saved = cx.node.offload.run(move || dir.save_start_offset(log.name())).await;
        if let Err(error) = saved {
            log_limited!(partition.log_limiter, warn, ?partition, %error, "DeleteRecords failed to save the log start offset; a crash may bring the records back");
            if partition.log().saved_start_offset() < *offset {
                return (-1, ErrorCode::KafkaStorageError);
            }
        }
    }
    match wait_for_low_watermark(cx, deleted, deadline).await {
        (_, ErrorCode::None) if deleted.unrecorded(cx).is_some() => (-1, ErrorCode::RequestTimedOut),
        result => result,
    }
}

/// Waits until the low watermark reaches the requested offset or the deadline passes, then returns the low watermark.
async fn wait_for_low_watermark(cx: &RequestContext, deleted: &Deleted, deadline: Instant) -> (i64, ErrorCode) {
    let Deleted { partition, offset, .. } = deleted;
    loop {
        // Register before checking, so that an update in between is not missed.
        let signal = Signal::default();
        let _watch = partition.watch_log_starts(&signal);
        let Some(low_watermark) = low_watermark(&cx.node.image(), partition) else {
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
