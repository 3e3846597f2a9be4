//! WriteShareGroupState (85), versions 0-1: a partition's leader has remembered what became of records (KIP-932, KIP-1226). Between brokers.

use goatq_controller::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::write_share_group_state::{
    PartitionStateResult, StateResult, WriteShareGroupStateRequest, WriteShareGroupStateResponse, WriteStatePartition,
};

use super::RequestContext;
use crate::coordinator::share::error::ShareStateError;
use crate::coordinator::share::records::from_batches;
use crate::coordinator::share::remote::code;
use crate::coordinator::share::shard::{ShareAnswer, ShareRequest};
use crate::coordinator::share::state::{ShareKey, StateChange};

pub(crate) async fn handle(cx: &RequestContext, request: WriteShareGroupStateRequest) -> WriteShareGroupStateResponse {
    if is_ignored(cx, &request.group_id, request.topics.iter().map(|topic| topic.partitions.len())) {
        return WriteShareGroupStateResponse::default();
    }
    let mut results = Vec::new();
    for topic in request.topics {
        let mut partitions = Vec::new();
        for one in topic.partitions {
            let key = ShareKey { group: request.group_id.clone(), topic: topic.topic_id, partition: one.partition };
            partitions.push(outcome(key.partition, write(cx, key, one).await.err()));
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
        done: written.delivery_complete_count,
        records,
    };
    here(cx, &key, ShareRequest::Write { key: key.clone(), change }).await.map(drop)
}

fn authorize(cx: &RequestContext) -> Result<(), ShareStateError> {
    cx.check_cluster(AclOperation::ClusterAction).map_err(|_| ShareStateError::Denied)
}

/// An authorized request with an empty group id, or with a topic that lists no partitions, gets an empty response.
pub(super) fn is_ignored(cx: &RequestContext, group: &str, mut partition_counts: impl Iterator<Item = usize>) -> bool {
    (group.is_empty() || partition_counts.any(|count| count == 0)) && authorize(cx).is_ok()
}

/// Asks the share coordinator of this node, which brokers may.
pub(super) async fn here(cx: &RequestContext, key: &ShareKey, request: ShareRequest) -> ShareAnswer {
    authorize(cx)?;
    if key.partition < 0 {
        return Err(ShareStateError::NegativePartition);
    }
    cx.node.share_states.here(key, request).await
}

/// What became of a partition.
pub(super) fn outcome(partition: i32, error: Option<ShareStateError>) -> PartitionStateResult {
    PartitionStateResult {
        partition,
        error_code: error.map_or(ErrorCode::None, code).code(),
        error_message: error.map(|error| error.to_string().into()),
    }
}
