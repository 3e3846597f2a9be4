//! WriteShareGroupState (85), versions 0-1: inter-broker request from a partition leader to persist record delivery
//! states (KIP-932, KIP-1226).

use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::records::from_batches;
use goatq_coordinator::share::shard::ShareRequest;
use goatq_coordinator::share::state::{ShareKey, StateChange};
use goatq_protocol::message::write_share_group_state::{
    StateResult, WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStatePartition,
};

use super::RequestContext;
use super::common::share_state_request::{authorize, call_local_coordinator, is_ignored, partition_state_result};

pub(crate) async fn handle(cx: &RequestContext, request: WriteShareGroupStateRequest) -> WriteShareGroupStateResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return WriteShareGroupStateResponse::default();
    }
    let mut results = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for entry in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: entry.partition };
            partitions.push(partition_state_result(key.partition, write(cx, key, entry).await.err()));
        }
        results.push(StateResult { topic_id: topic.topic_id, partitions });
    }
    WriteShareGroupStateResponse { results }
}

async fn write(cx: &RequestContext, key: ShareKey, written: WriteStatePartition) -> Result<(), ShareStateError> {
    authorize(cx)?;
    let records = from_batches(written.state_batches)
        .filter(|runs| runs.iter().all(|run| 0 <= run.first && run.first <= run.last && run.last < i64::MAX))
        .ok_or(ShareStateError::InvalidBatch)?;
    let change = StateChange {
        state_epoch: written.state_epoch,
        leader_epoch: written.leader_epoch,
        start_offset: written.start_offset,
        delivery_complete_count: written.delivery_complete_count,
        records,
    };
    call_local_coordinator(cx, &key, ShareRequest::Write { key: key.clone(), change }).await.map(drop)
}
