//! ReadShareGroupStateSummary (87), versions 0-1: inter-broker request for a share group's progress on a partition
//! (KIP-932, KIP-1226).

use goatq_protocol::message::read_share_group_state_summary::{
    PartitionStateSummary, ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummaryResult,
};

use super::RequestContext;
use super::share_state_request::{call_local_coordinator, is_ignored, partition_state_result};
use crate::coordinator::share::shard::ShareRequest;
use crate::coordinator::share::state::ShareKey;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: ReadShareGroupStateSummaryRequest,
) -> ReadShareGroupStateSummaryResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateSummaryResponse::default();
    }
    let mut results = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for one in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: one.partition };
            let known = call_local_coordinator(cx, &key, ShareRequest::Look(key.clone())).await;
            let refused = partition_state_result(one.partition, known.as_ref().err().copied());
            let no_offset = if known.is_ok() { -1 } else { 0 };
            let known = known.ok().flatten();
            partitions.push(PartitionStateSummary {
                partition: one.partition,
                error_code: refused.error_code,
                error_message: refused.error_message,
                state_epoch: known.as_ref().map_or(0, |known| known.state_epoch),
                leader_epoch: known.as_ref().map_or(0, |known| known.leader_epoch),
                start_offset: known.as_ref().map_or(no_offset, |known| known.start_offset),
                delivery_complete_count: known.as_ref().map_or(-1, |known| known.done),
            });
        }
        results.push(StateSummaryResult { topic_id: topic.topic_id, partitions });
    }
    ReadShareGroupStateSummaryResponse { results }
}
