//! ReadShareGroupStateSummary (87), versions 0-1: inter-broker request for a share group's progress on a partition
//! (KIP-932, KIP-1226).

use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::ShareKey;
use goatq_protocol::message::read_share_group_state_summary::{
    PartitionStateSummary, ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse, StateSummaryResult,
};

use super::RequestContext;
use super::common::share_state_request::{call_local_coordinator, is_ignored, partition_state_result};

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
        for entry in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: entry.partition };
            let state = call_local_coordinator(cx, &key, ShareRequest::ReadSummary(key.clone())).await;
            let status = partition_state_result(entry.partition, state.as_ref().err().copied());
            let no_offset = if state.is_ok() { -1 } else { 0 };
            let state = state.ok().flatten();
            partitions.push(PartitionStateSummary {
                partition: entry.partition,
                error_code: status.error_code,
                error_message: status.error_message,
                state_epoch: state.as_ref().map_or(0, |state| state.state_epoch),
                leader_epoch: state.as_ref().map_or(0, |state| state.leader_epoch),
                start_offset: state.as_ref().map_or(no_offset, |state| state.start_offset),
                delivery_complete_count: state.as_ref().map_or(-1, |state| state.delivery_complete_count),
            });
        }
        results.push(StateSummaryResult { topic_id: topic.topic_id, partitions });
    }
    ReadShareGroupStateSummaryResponse { results }
}
