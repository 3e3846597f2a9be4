//! ReadShareGroupState (84), version 0: inter-broker request from a new partition leader to load share partition state
//! (KIP-932).

use goatq_protocol::message::read_share_group_state::{
    PartitionState, ReadShareGroupStateRequest, ReadShareGroupStateResponse, ReadStateResult,
};

use super::RequestContext;
use super::share_state_request::{call_local_coordinator, is_ignored, partition_state_result};
use crate::coordinator::share::error::ShareStateError;
use crate::coordinator::share::records::to_batch;
use crate::coordinator::share::shard::ShareRequest;
use crate::coordinator::share::state::ShareKey;

pub(crate) async fn handle(cx: &RequestContext, request: ReadShareGroupStateRequest) -> ReadShareGroupStateResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return ReadShareGroupStateResponse::default();
    }
    let mut results = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for one in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: one.partition };
            let lead = ShareRequest::Lead { key: key.clone(), leader_epoch: one.leader_epoch };
            let known = call_local_coordinator(cx, &key, lead).await;
            let known = known.and_then(|known| known.ok_or(ShareStateError::Unexpected));
            let refused = partition_state_result(one.partition, known.as_ref().err().copied());
            partitions.push(PartitionState {
                partition: one.partition,
                error_code: refused.error_code,
                error_message: refused.error_message,
                state_epoch: known.as_ref().map_or(0, |known| known.state_epoch),
                start_offset: known.as_ref().map_or(0, |known| known.start_offset),
                state_batches: known.iter().flat_map(|known| known.records.iter().map(to_batch)).collect(),
            });
        }
        results.push(ReadStateResult { topic_id: topic.topic_id, partitions });
    }
    ReadShareGroupStateResponse { results }
}
