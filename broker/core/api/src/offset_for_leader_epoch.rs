//! OffsetForLeaderEpoch (key 23, versions 2-4): returns a leader epoch's end offset, so clients can detect log
//! truncation (KIP-101, KIP-320).

use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::offset_for_leader_epoch::{
    EpochEndOffset, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, OffsetForLeaderPartition,
    OffsetForLeaderTopicResult,
};

use super::RequestContext;
use super::common::partition_error::{find_replica, leader_code};

pub(crate) async fn handle(cx: &RequestContext, request: OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse {
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for requested in &topic.partitions {
            let partition = requested.partition;
            partitions.push(match end_of_epoch(cx, &topic.topic, requested).await {
                Ok(Some((leader_epoch, end_offset))) => {
                    EpochEndOffset { error_code: ErrorCode::None.code(), partition, leader_epoch, end_offset }
                }
                Ok(None) => EpochEndOffset { partition, ..EpochEndOffset::default() },
                Err(error) => EpochEndOffset { partition, error_code: error.code(), ..EpochEndOffset::default() },
            });
        }
        topics.push(OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    OffsetForLeaderEpochResponse { topics, ..OffsetForLeaderEpochResponse::default() }
}

async fn end_of_epoch(
    cx: &RequestContext,
    topic: &str,
    requested: &OffsetForLeaderPartition,
) -> Result<Option<(i32, i64)>, ErrorCode> {
    // A broker's CLUSTER_ACTION covers every topic.
    if !cx.may_on_cluster(AclOperation::ClusterAction) {
        cx.check_topic(AclOperation::Describe, topic)?;
    }
    let partition = find_replica(cx, topic, requested.partition, requested.current_leader_epoch)?;
    let lookup = async { partition.end_of_epoch(requested.leader_epoch) };
    partition.while_leading(requested.current_leader_epoch, lookup).await.map_err(leader_code)
}
