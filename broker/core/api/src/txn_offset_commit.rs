//! TxnOffsetCommit (28), versions 0-6: commits group offsets that take effect when the transaction commits (KIP-447).
//!
//! Up to version 4, the client first adds the offsets partition with AddOffsetsToTxn. From version 5, the broker adds
//! it implicitly (KIP-890). Version 6 identifies topics by id (KIP-1319).

use bytestring::ByteString;
use goatq_config::internal_topic::InternalTopic;
use goatq_coordinator::group::error::GroupError;
use goatq_coordinator::group::request::{CommitRequest, TopicOutcomes};
use goatq_coordinator::txn::error::TxnError;
use goatq_coordinator::txn::request::AddRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::offset_commit::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use goatq_protocol::message::txn_offset_commit::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic, TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use goatq_protocol::record::NO_SEQUENCE;
use goatq_storage::transaction::{ProducerEpoch, TxnWriter};

use super::RequestContext;
use super::common::commit_offsets::commit_existing;
use super::common::group_error::error_code;
use super::common::txn_error::code;
use super::common::txn_verification::add_or_verify_partitions;

/// First version for which the broker adds the offsets partition to the transaction implicitly.
const IMPLICIT_ADD_VERSION: i16 = 5;
/// First version that identifies topics by id, and that has the errors of consumer groups.
const TOPIC_ID_VERSION: i16 = 6;

pub(crate) async fn handle(cx: &RequestContext, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    if let Err(error) = cx.check_transaction(AclOperation::Write, &request.transactional_id) {
        return error_response(&request.topics, error);
    }
    let producer = ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch };
    let commit = CommitRequest {
        group: request.group_id,
        member: request.member_id,
        instance: request.group_instance_id,
        generation: request.generation_id,
        retention_ms: None,
        supports_group_not_found: cx.api_version >= TOPIC_ID_VERSION,
        transaction: None,
        topics: Vec::new(),
    };
    let topics: Vec<_> = request.topics.into_iter().map(topic).collect();
    let write = |commit| write_offsets(cx, request.transactional_id, producer, commit);
    let committed = commit_existing(cx, commit, &topics, cx.api_version >= TOPIC_ID_VERSION, write).await;
    let rows = committed.into_iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name,
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|entry| row(entry.partition_index, entry.error_code)).collect(),
    });
    TxnOffsetCommitResponse { topics: rows.collect(), ..TxnOffsetCommitResponse::default() }
}

/// Writes the offsets once the transaction coordinator has added or verified the group's partition.
async fn write_offsets(
    cx: &RequestContext,
    id: ByteString,
    producer: ProducerEpoch,
    commit: CommitRequest,
) -> Result<TopicOutcomes, ErrorCode> {
    if commit.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let topic = InternalTopic::ConsumerOffsets.name();
    let index = cx.node.groups.partition_of(&commit.group);
    let log = cx.node.partitions.get(topic, index).filter(|log| log.is_leader()).ok_or(ErrorCode::NotCoordinator)?;
    if log.is_producer_fenced(producer) {
        return Err(ErrorCode::InvalidProducerEpoch);
    }
    // Taken before the coordinator request, so that a marker that overtakes its response revokes it.
    let admission = Some(log.admit(producer, NO_SEQUENCE));
    let request = AddRequest {
        id,
        producer,
        partitions: vec![(topic.into(), index)],
        bumps_epoch: cx.api_version >= IMPLICIT_ADD_VERSION,
    };
    if let Some(error) =
        add_or_verify_partitions(cx, request).await.map_or_else(Some, |errors| errors.into_iter().flatten().next())
    {
        return Err(client_error_code(error, cx.api_version));
    }
    let commit = CommitRequest { transaction: Some(TxnWriter { producer, admission }), ..commit };
    cx.node.groups.commit(cx.holder(), commit).await.map_err(|error| match error {
        // A new leader epoch or a repeated marker revoked the admission; the transaction may well be open.
        GroupError::ProducerFenced if !log.is_producer_fenced(producer) => retry_code(cx.api_version),
        GroupError::Loading => retry_code(cx.api_version),
        error => error_code(error),
    })
}

/// The error that makes a client retry. Clients before version 2 treat COORDINATOR_LOAD_IN_PROGRESS as fatal.
fn retry_code(version: i16) -> ErrorCode {
    if version < 2 { ErrorCode::CoordinatorNotAvailable } else { ErrorCode::CoordinatorLoadInProgress }
}

/// Translates a transaction coordinator error. Passed through as is, most would make the client rediscover the *group*
/// coordinator, which is not the one that failed.
fn client_error_code(error: TxnError, version: i16) -> ErrorCode {
    match error {
        TxnError::Concurrent if version >= IMPLICIT_ADD_VERSION => ErrorCode::ConcurrentTransactions,
        TxnError::NotInTransaction if version < 4 => ErrorCode::InvalidTxnState,
        TxnError::Fenced => ErrorCode::InvalidProducerEpoch,
        TxnError::Concurrent
        | TxnError::Loading
        | TxnError::NotAvailable
        | TxnError::NotCoordinator
        | TxnError::UnknownPartition => retry_code(version),
        error => code(error),
    }
}

fn topic(topic: TxnOffsetCommitRequestTopic) -> OffsetCommitRequestTopic {
    let partition = |entry: TxnOffsetCommitRequestPartition| OffsetCommitRequestPartition {
        partition_index: entry.partition_index,
        committed_offset: entry.committed_offset,
        committed_leader_epoch: entry.committed_leader_epoch,
        committed_metadata: entry.committed_metadata,
    };
    OffsetCommitRequestTopic {
        topic_id: topic.topic_id,
        name: topic.name,
        partitions: topic.partitions.into_iter().map(partition).collect(),
    }
}

fn row(partition_index: i32, error_code: i16) -> TxnOffsetCommitResponsePartition {
    TxnOffsetCommitResponsePartition { partition_index, error_code }
}

fn error_response(topics: &[TxnOffsetCommitRequestTopic], error: ErrorCode) -> TxnOffsetCommitResponse {
    let topics = topics.iter().map(|topic| TxnOffsetCommitResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: topic.partitions.iter().map(|entry| row(entry.partition_index, error.code())).collect(),
    });
    TxnOffsetCommitResponse { topics: topics.collect(), ..TxnOffsetCommitResponse::default() }
}
