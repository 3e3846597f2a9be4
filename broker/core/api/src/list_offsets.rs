//! ListOffsets (key 2, versions 1-11): looks up the earliest and latest offsets, and offsets by timestamp.
//!
//! Version 2 adds isolation levels, 4 leader epochs (KIP-320), 5 OFFSET_NOT_AVAILABLE (KIP-207), 7 the max timestamp
//! (KIP-734), 8 and 9 the earliest local and latest tiered offsets (KIP-405, KIP-1005), 10 a timeout, and 11 the
//! earliest offset pending upload (KIP-1023).

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use goatq_metadata::image::AclOperation;
use goatq_partition::fetch::planner::Isolation;
use goatq_partition::{Partition, PartitionReadError};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::list_offsets::{
    EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP, EARLIEST_TIMESTAMP, LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP, ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse,
    ListOffsetsTopicResponse, MAX_TIMESTAMP,
};
use goatq_runtime::telemetry::log_limiter::log_limited;
use goatq_storage::log::TimestampOffset;
use tokio::time::{Instant, timeout_at};

use super::RequestContext;
use super::common::current_metadata::await_new_topics;
use super::common::outside::unless_stopped;
use super::common::partition_error::{find_replica, leader_code, read_code};

/// Replica id of consumers.
const CONSUMER: i32 = -1;
/// Replica id that debugging tools use to query any replica, not just the leader.
const DEBUGGING: i32 = -2;
/// Marks an unknown timestamp, offset or epoch.
const UNKNOWN: i64 = -1;

/// First version whose clients understand OFFSET_NOT_AVAILABLE.
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;
/// How many tiered partitions of a request are looked up at a time. The cache for remote reads bounds their memory.
const MAX_REMOTE_LOOKUPS: usize = 32;

pub(crate) async fn handle(cx: &RequestContext, request: ListOffsetsRequest) -> ListOffsetsResponse {
    await_new_topics(cx, request.topics.iter().map(|topic| &*topic.name)).await;
    let isolation = match (request.replica_id, request.isolation_level) {
        (CONSUMER, 1) => Isolation::LastStableOffset,
        (CONSUMER, _) => Isolation::HighWatermark,
        _ => Isolation::LogEnd,
    };
    let timeout = u64::try_from(request.timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    let timeout = timeout.unwrap_or_else(|| cx.node.config.current().fetch.remote_list_offsets_timeout);
    let mut seen = BTreeSet::new();
    let mut duplicates = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (&topic.name, partition.partition_index);
            if !seen.insert(key) {
                duplicates.insert(key);
            }
        }
    }
    let reader = (isolation, request.replica_id == DEBUGGING);
    let mut tiered = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let allowed = cx.check_topic(AclOperation::Describe, &topic.name);
        for requested in &topic.partitions {
            let found = if let Err(error) = allowed {
                Err(error)
            } else if duplicates.contains(&(&topic.name, requested.partition_index)) {
                Err(ErrorCode::InvalidRequest)
            } else if cx.node.partitions.get(&topic.name, requested.partition_index).is_some_and(|it| it.is_tiered()) {
                tiered.push((topics.len(), partitions.len()));
                Ok(None)
            } else {
                find(cx, &topic.name, requested, reader, Instant::now() + timeout).await
            };
            partitions.push(response(requested.partition_index, found));
        }
        topics.push(ListOffsetsTopicResponse { name: topic.name.clone(), partitions });
    }
    // These lookups share one deadline, so they must not wait for each other.
    let deadline = Instant::now() + timeout;
    let lookups = stream::iter(tiered).map(|(topic_at, partition_at)| {
        let topic = &request.topics[topic_at];
        let requested = &topic.partitions[partition_at];
        async move {
            let found = find(cx, &topic.name, requested, reader, deadline).await;
            (topic_at, partition_at, response(requested.partition_index, found))
        }
    });
    let mut lookups = lookups.buffer_unordered(MAX_REMOTE_LOOKUPS);
    while let Some((topic_at, partition_at, found)) = lookups.next().await {
        topics[topic_at].partitions[partition_at] = found;
    }
    ListOffsetsResponse { topics, ..ListOffsetsResponse::default() }
}

fn response(partition_index: i32, found: Result<Option<TimestampOffset>, ErrorCode>) -> ListOffsetsPartitionResponse {
    let unknown = ListOffsetsPartitionResponse { partition_index, ..ListOffsetsPartitionResponse::default() };
    match found {
        Ok(Some(TimestampOffset { timestamp, offset, leader_epoch })) => {
            ListOffsetsPartitionResponse { timestamp, offset, leader_epoch, ..unknown }
        }
        Ok(None) => unknown,
        Err(error) => ListOffsetsPartitionResponse { error_code: error.code(), ..unknown },
    }
}

/// Returns the first request version that supports `timestamp`, or `None` for an unknown sentinel.
fn min_version_for(timestamp: i64) -> Option<i16> {
    match timestamp {
        LATEST_TIMESTAMP | EARLIEST_TIMESTAMP => Some(1),
        MAX_TIMESTAMP => Some(7),
        EARLIEST_LOCAL_TIMESTAMP => Some(8),
        LATEST_TIERED_TIMESTAMP => Some(9),
        EARLIEST_PENDING_UPLOAD_TIMESTAMP => Some(11),
        timestamp => (timestamp >= 0).then_some(1),
    }
}

async fn find(
    cx: &RequestContext,
    topic: &str,
    requested: &ListOffsetsPartition,
    (isolation, any_replica): (Isolation, bool),
    remote_deadline: Instant,
) -> Result<Option<TimestampOffset>, ErrorCode> {
    if min_version_for(requested.timestamp).is_none_or(|since| cx.api_version < since) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let partition = find_replica(cx, topic, requested.partition_index, requested.current_leader_epoch)?;
    let lookup = find_in(cx, &partition, requested.timestamp, isolation, remote_deadline);
    if any_replica {
        return lookup.await;
    }
    partition.while_leading(requested.current_leader_epoch, lookup).await.map_err(leader_code)?
}

async fn find_in(
    cx: &RequestContext,
    partition: &Partition,
    timestamp: i64,
    isolation: Isolation,
    remote_deadline: Instant,
) -> Result<Option<TimestampOffset>, ErrorCode> {
    let is_earliest = matches!(timestamp, EARLIEST_TIMESTAMP | EARLIEST_LOCAL_TIMESTAMP);
    if isolation != Isolation::LogEnd && !is_earliest && !partition.knows_what_is_committed() {
        // A new leader's high watermark may trail the old leader's, so the offset could appear to go backwards
        // (KIP-207).
        return Err(match cx.api_version {
            OFFSET_NOT_AVAILABLE_VERSION.. => ErrorCode::OffsetNotAvailable,
            _ => ErrorCode::LeaderNotAvailable,
        });
    }
    let lookup = look_up(partition, timestamp, isolation);
    let found = match partition.is_tiered() {
        true => {
            let found = unless_stopped(cx, timeout_at(remote_deadline, lookup)).await;
            found.and_then(Result::ok).ok_or(ErrorCode::RequestTimedOut)?
        }
        false => lookup.await,
    };
    found.map_err(|error| {
        log_limited!(partition.log_limiter, warn, ?partition, %error, "ListOffsets lookup failed; returning an error for the partition");
        read_code(&error)
    })
}

async fn look_up(
    partition: &Partition,
    timestamp: i64,
    isolation: Isolation,
) -> Result<Option<TimestampOffset>, PartitionReadError> {
    let offset_result = |offset, leader_epoch| Ok(Some(TimestampOffset { timestamp: UNKNOWN, offset, leader_epoch }));
    let with_epoch = |offset| match partition.is_leader() && offset == partition.log_end_offset() {
        true => offset_result(offset, partition.leader_epoch()),
        false => offset_result(offset, partition.epoch_at(offset).unwrap_or(-1)),
    };
    let end = partition.end_for(isolation);
    let found = match timestamp {
        // Only tools ask a follower. They need the epoch to compare replicas.
        LATEST_TIMESTAMP if !partition.is_leader() => {
            return offset_result(end, partition.log().latest_epoch().unwrap_or(-1));
        }
        LATEST_TIMESTAMP => return offset_result(end, partition.leader_epoch()),
        EARLIEST_TIMESTAMP => return with_epoch(partition.log_start_offset()),
        EARLIEST_LOCAL_TIMESTAMP => {
            return with_epoch(partition.local_start_offset().max(partition.log_start_offset()));
        }
        LATEST_TIERED_TIMESTAMP => return with_epoch(partition.remote_end_offset().map_or(UNKNOWN, |end| end - 1)),
        EARLIEST_PENDING_UPLOAD_TIMESTAMP if partition.is_tiered() => {
            return with_epoch(partition.remote_end_offset().unwrap_or_else(|| partition.log_start_offset()));
        }
        EARLIEST_PENDING_UPLOAD_TIMESTAMP => return offset_result(UNKNOWN, -1),
        MAX_TIMESTAMP => partition.max_timestamp_offset().await?,
        timestamp => partition.offset_for_timestamp(timestamp).await?,
    };
    // Offsets at or above the high watermark (or last stable offset) are not visible to this client.
    Ok(found.filter(|found| found.offset < end))
}
