//! AlterPartitionReassignments (key 45, versions 0-1): starts or cancels partition reassignments (KIP-455).
//!
//! Unlike Kafka, it refuses new replicas that cannot catch up; see [`feasible`].

mod feasible;

use goatq_metadata::decide::reassign::{AlterPartitionReassignments, ReassignError};
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignablePartitionResponse,
    ReassignableTopicResponse,
};

use super::RequestContext;
use super::common::submit::{WireError, deadline, refusal, submit_by};

fn error_code(error: &ReassignError) -> ErrorCode {
    match error {
        ReassignError::Unknown => ErrorCode::UnknownTopicOrPartition,
        ReassignError::NotInProgress => ErrorCode::NoReassignmentInProgress,
        ReassignError::Assignment(_) | ReassignError::NobodyInSync => ErrorCode::InvalidReplicaAssignment,
        ReassignError::FactorChanges { .. } => ErrorCode::InvalidReplicationFactor,
        ReassignError::Duplicate => ErrorCode::InvalidRequest,
        ReassignError::TooMany => ErrorCode::PolicyViolation,
    }
}

fn result((partition_index, outcome): (i32, Result<(), ReassignError>)) -> ReassignablePartitionResponse {
    let error = outcome.err();
    ReassignablePartitionResponse {
        partition_index,
        error_code: error.as_ref().map_or(ErrorCode::None, error_code).code(),
        error_message: error.map(|error| error.to_string().into()),
    }
}

fn log_reassignment(cx: &RequestContext, topic: &str, index: i32, replicas: Option<&[i32]>) {
    match replicas {
        Some(ids) => cx.log_change("started reassignment", topic, format_args!("partition={index} replicas={ids:?}")),
        None => cx.log_change("cancelled reassignment", topic, format_args!("partition={index}")),
    }
}

pub(crate) async fn handle(
    cx: &RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let allow_factor_change = request.allow_replication_factor_change;
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| (partition.partition_index, partition.replicas));
        (topic.name, partitions.collect())
    });
    let command = AlterPartitionReassignments { topics: topics.collect(), allow_factor_change };
    let response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: allow_factor_change,
        ..AlterPartitionReassignmentsResponse::default()
    };
    match reassign(cx, command, request.timeout_ms).await {
        Ok(responses) => AlterPartitionReassignmentsResponse { responses, ..response },
        Err((code, message)) => {
            AlterPartitionReassignmentsResponse { error_code: code.code(), error_message: Some(message), ..response }
        }
    }
}

async fn reassign(
    cx: &RequestContext,
    mut command: AlterPartitionReassignments,
    timeout_ms: i32,
) -> Result<Vec<ReassignableTopicResponse>, WireError> {
    cx.check_cluster(AclOperation::Alter).map_err(refusal)?;
    let deadline = deadline(cx, timeout_ms);
    let refused = feasible::remove_infeasible(cx, &mut command, deadline).await;
    // The controller returns results in request order.
    let decided = submit_by(cx, command.clone(), deadline).await?;
    let mut responses = Vec::new();
    for (((name, results), (_, targets)), refused) in decided.into_iter().zip(&command.topics).zip(refused) {
        for ((index, replicas), _) in targets.iter().zip(&results).filter(|(_, (_, result))| result.is_ok()) {
            log_reassignment(cx, &name, *index, replicas.as_deref());
        }
        let refused = refused.into_iter().map(|(partition_index, reason)| ReassignablePartitionResponse {
            partition_index,
            error_code: ErrorCode::InvalidReplicaAssignment.code(),
            error_message: Some(reason.into()),
        });
        let partitions = results.into_iter().map(result).chain(refused).collect();
        responses.push(ReassignableTopicResponse { name, partitions });
    }
    Ok(responses)
}
