//! Sends share state requests to other brokers and maps their error codes. All but queue state uses Kafka's APIs.

use bytestring::ByteString;
use futures_util::future::BoxFuture;
use goatq_cluster::inter_broker::InterBrokerClient;
use goatq_coordinator::share::error::ShareStateError;
use goatq_coordinator::share::queue::QueueState;
use goatq_coordinator::share::records::{from_batches, to_batch};
use goatq_coordinator::share::runs::{Run, Runs};
use goatq_coordinator::share::shard::{ShareReply, ShareRequest, ShareStateResult};
use goatq_coordinator::share::state::{ShareKey, ShareProgress, StateChange, UNINITIALIZED_START_OFFSET};
use goatq_protocol::ErrorCode;
use goatq_protocol::PartitionId;
use goatq_protocol::message::delete_share_group_state::{
    DeleteShareGroupStateRequest, DeleteStatePartition, DeleteStateTopic,
};
use goatq_protocol::message::initialize_share_group_state::{
    InitializeShareGroupStateRequest, InitializeStatePartition, InitializeStateTopic,
};
use goatq_protocol::message::read_share_group_state::{
    PartitionState, ReadShareGroupStateRequest, ReadStatePartition, ReadStateTopic,
};
use goatq_protocol::message::read_share_group_state_summary::{
    PartitionStateSummary, ReadShareGroupStateSummaryRequest,
};
use goatq_protocol::message::write_share_group_state::{
    StateResult, WriteShareGroupStateRequest, WriteStatePartition, WriteStateTopic,
};
use goatq_protocol::wire::Request;
use goatq_rpc::queue_state::{QueueChange, QueueStateRequest, QueueStateResponse};

const CODES: [(ShareStateError, ErrorCode); 9] = [
    (ShareStateError::Denied, ErrorCode::ClusterAuthorizationFailed),
    (ShareStateError::NotInitialized, ErrorCode::InvalidRequest),
    (ShareStateError::FencedLeader, ErrorCode::FencedLeaderEpoch),
    (ShareStateError::FencedState, ErrorCode::FencedStateEpoch),
    (ShareStateError::UnknownPartition, ErrorCode::UnknownTopicOrPartition),
    (ShareStateError::NotCoordinator, ErrorCode::NotCoordinator),
    (ShareStateError::Loading, ErrorCode::CoordinatorLoadInProgress),
    (ShareStateError::NotAvailable, ErrorCode::CoordinatorNotAvailable),
    (ShareStateError::Unexpected, ErrorCode::UnknownServerError),
];

/// Maps a share coordinator error to its error code.
pub fn code(error: ShareStateError) -> ErrorCode {
    let known = CODES.iter().find(|(known, _)| *known == error);
    known.map_or(ErrorCode::InvalidRequest, |(_, code)| *code)
}

/// Decodes a remote coordinator's error code.
fn check(code: i16) -> Result<(), ShareStateError> {
    if code == ErrorCode::None.code() {
        return Ok(());
    }
    let known = CODES.iter().find(|(_, known)| known.code() == code);
    Err(known.map_or(ShareStateError::Unexpected, |(error, _)| *error))
}

/// A partition of the share state topic on another broker.
#[derive(Clone, Copy)]
pub(super) struct Shard {
    pub(super) leader: i32,
    pub(super) partition: Option<PartitionId>,
}

/// Forwards a request to the broker believed to be the coordinator.
pub(super) fn forward(
    client: &InterBrokerClient,
    shard: Shard,
    request: ShareRequest,
) -> BoxFuture<'_, ShareStateResult> {
    // Without the box, every caller compiles its own copy of all these requests.
    Box::pin(exchange(client, shard, request))
}

async fn exchange(client: &InterBrokerClient, shard: Shard, request: ShareRequest) -> ShareStateResult {
    match request {
        ShareRequest::Initialize { key, state_epoch, start_offset } => {
            let partitions = vec![InitializeStatePartition { partition: key.partition, state_epoch, start_offset }];
            let topics = vec![InitializeStateTopic { topic_id: key.topic, partitions }];
            let request = InitializeShareGroupStateRequest { group_id: key.group, topics };
            outcome(send(client, shard, request).await?.results)
        }
        ShareRequest::Write { key, change } => {
            let request =
                WriteShareGroupStateRequest { group_id: key.group.clone(), topics: vec![write(&key, change)] };
            outcome(send(client, shard, request).await?.results)
        }
        ShareRequest::Delete(key) => {
            let partitions = vec![DeleteStatePartition { partition: key.partition }];
            let topics = vec![DeleteStateTopic { topic_id: key.topic, partitions }];
            let request = DeleteShareGroupStateRequest { group_id: key.group, topics };
            outcome(send(client, shard, request).await?.results)
        }
        ShareRequest::Read { key, leader_epoch } => {
            let (group_id, topics) = read(key, leader_epoch);
            let results = send(client, shard, ReadShareGroupStateRequest { group_id, topics }).await?.results;
            let found = results.into_iter().flat_map(|topic| topic.partitions).next();
            decode_state(found.ok_or(ShareStateError::Unexpected)?, leader_epoch)
        }
        ShareRequest::LoadQueue { key, leader_epoch, create } => {
            decode_queue(send(client, shard, queue_request(key, leader_epoch, create, None)).await?, leader_epoch)
        }
        ShareRequest::PeekQueue(key) => {
            let request = QueueStateRequest { peek: true, ..queue_request(key, -1, false, None) };
            decode_queue(send(client, shard, request).await?, -1)
        }
        ShareRequest::WriteQueue { key, leader_epoch, change } => {
            let response = send(client, shard, queue_request(key, leader_epoch, false, Some(change))).await?;
            check(response.error_code).map(|()| ShareReply::default())
        }
        ShareRequest::ReadSummary(key) => {
            let (group_id, topics) = read(key, -1);
            let request = ReadShareGroupStateSummaryRequest { group_id, topics };
            let results = send(client, shard, request).await?.results;
            let found = results.into_iter().flat_map(|topic| topic.partitions).next();
            summary(&found.ok_or(ShareStateError::Unexpected)?)
        }
        // Each coordinator learns of topic deletions from its own metadata.
        ShareRequest::TopicsDeleted(_) => Ok(ShareReply::default()),
    }
}

async fn send<R: Request>(
    client: &InterBrokerClient,
    shard: Shard,
    request: R,
) -> Result<R::Response, ShareStateError> {
    let response = client.send_for(shard.leader, shard.partition.as_slice(), &request, R::VERSIONS.max).await;
    response.map_err(|error| {
        tracing::debug!(broker = shard.leader, %error, "failed to reach the share coordinator");
        ShareStateError::NotAvailable
    })
}

fn read(key: ShareKey, leader_epoch: i32) -> (ByteString, Vec<ReadStateTopic>) {
    let partitions = vec![ReadStatePartition { partition: key.partition, leader_epoch }];
    (key.group, vec![ReadStateTopic { topic_id: key.topic, partitions }])
}

fn write(key: &ShareKey, change: StateChange) -> WriteStateTopic {
    let batch = |run: &Run<_>| to_batch(Run { first: run.first, last: run.last, value: &run.value });
    let partition = WriteStatePartition {
        partition: key.partition,
        state_epoch: change.state_epoch,
        leader_epoch: change.leader_epoch,
        start_offset: change.start_offset,
        delivery_complete_count: change.delivery_complete_count,
        state_batches: change.records.iter().map(batch).collect(),
    };
    WriteStateTopic { topic_id: key.topic, partitions: vec![partition] }
}

fn outcome(results: Vec<StateResult>) -> ShareStateResult {
    let found = results.into_iter().flat_map(|topic| topic.partitions).next();
    check(found.ok_or(ShareStateError::Unexpected)?.error_code)?;
    Ok(ShareReply::default())
}

fn decode_state(found: PartitionState, leader_epoch: i32) -> ShareStateResult {
    check(found.error_code)?;
    let records = from_batches(found.state_batches).ok_or(ShareStateError::Unexpected)?;
    Ok(ShareReply::from(ShareProgress {
        state_epoch: found.state_epoch,
        leader_epoch,
        start_offset: found.start_offset,
        delivery_complete_count: -1,
        records: records.into_iter().collect(),
    }))
}

fn queue_request(key: ShareKey, leader_epoch: i32, create: bool, change: Option<QueueChange>) -> QueueStateRequest {
    QueueStateRequest {
        group_id: key.group,
        topic_id: key.topic,
        partition: key.partition,
        leader_epoch,
        create,
        change,
        peek: false,
    }
}

fn decode_queue(response: QueueStateResponse, leader_epoch: i32) -> ShareStateResult {
    let QueueStateResponse { error_code, state_epoch, start_offset, state_batches, head, pages } = response;
    let state = PartitionState { error_code, state_epoch, start_offset, state_batches, ..PartitionState::default() };
    let pages = pages.into_iter().map(|page| (page.number, page.data)).collect();
    Ok(ShareReply { queue: QueueState { head, pages }, ..decode_state(state, leader_epoch)? })
}

fn summary(found: &PartitionStateSummary) -> ShareStateResult {
    check(found.error_code)?;
    let progress = ShareProgress {
        state_epoch: found.state_epoch,
        leader_epoch: found.leader_epoch,
        start_offset: found.start_offset,
        delivery_complete_count: found.delivery_complete_count,
        records: Runs::default(),
    };
    Ok(if found.start_offset == UNINITIALIZED_START_OFFSET { ShareReply::default() } else { progress.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_round_trip() {
        for (error, _) in CODES {
            assert_eq!(check(code(error).code()), Err(error));
        }
        assert_eq!(check(0), Ok(()));
        assert_eq!(code(ShareStateError::TooManyBatches), ErrorCode::InvalidRequest);
    }
}
