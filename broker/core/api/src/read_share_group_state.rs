//! ReadShareGroupState (84), version 0: inter-broker request from a new partition leader to load share partition state
//! (KIP-932).

use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::records::to_batch;
use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::ShareKey;
use goatq_protocol::message::read_share_group_state::{
    PartitionState, ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadStateResult,
};

use super::RequestContext;
use super::common::distinct::few_repeats;
use super::common::share_state_request::{call_local_coordinator, is_ignored, partition_state_result};

pub(crate) async fn handle(cx: &RequestContext, request: ReadShareGroupStateRequest) -> ReadShareGroupStateResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateResponse::default();
    }
    let mut results = Vec::new();
    let mut passes = few_repeats();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for entry in topic.partitions {
            if !passes((topic.topic_id, entry.partition)) {
                continue;
            }
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: entry.partition };
            let read = ShareRequest::Read { key: key.clone(), leader_epoch: entry.leader_epoch };
            let state = call_local_coordinator(cx, &key, read).await;
            let state = state.and_then(|state| state.ok_or(ShareStateError::Unexpected));
            let status = partition_state_result(entry.partition, state.as_ref().err().copied());
            partitions.push(PartitionState {
                partition: entry.partition,
                error_code: status.error_code,
                error_message: status.error_message,
                state_epoch: state.as_ref().map_or(0, |state| state.state_epoch),
                start_offset: state.as_ref().map_or(0, |state| state.start_offset),
                state_batches: state.iter().flat_map(|state| state.records.iter().map(to_batch)).collect(),
            });
        }
        results.push(ReadStateResult { topic_id: topic.topic_id, partitions });
    }
    ReadShareGroupStateResponse { results }
}
