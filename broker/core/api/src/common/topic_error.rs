//! Error codes for failed topic creation.

use goatq_cluster::auto_create::AutoCreateError;
use goatq_metadata::decide::topics::CreateTopicError;
use goatq_protocol::ErrorCode;

use super::submit::submit_code;

/// Maps a [`CreateTopicError`] to its error code.
pub(crate) fn create_error_code(error: &CreateTopicError) -> ErrorCode {
    match error {
        CreateTopicError::Exists(_) => ErrorCode::TopicAlreadyExists,
        CreateTopicError::Name(_) => ErrorCode::InvalidTopicException,
        CreateTopicError::Duplicate | CreateTopicError::MetadataTopic | CreateTopicError::CountAndAssignment(_) => {
            ErrorCode::InvalidRequest
        }
        CreateTopicError::Partitions => ErrorCode::InvalidPartitions,
        CreateTopicError::ReplicationFactor(_) => ErrorCode::InvalidReplicationFactor,
        CreateTopicError::Assignment(_) => ErrorCode::InvalidReplicaAssignment,
        CreateTopicError::Config(_) => ErrorCode::InvalidConfig,
        CreateTopicError::TooManyPartitions | CreateTopicError::Guardrail(_) => ErrorCode::PolicyViolation,
    }
}

/// Maps an auto-creation failure to its error code, which is retriable if a later attempt may succeed.
pub(crate) fn auto_create_code(error: &AutoCreateError) -> ErrorCode {
    match error {
        // More brokers may register, or other topics may be deleted.
        AutoCreateError::Refused(CreateTopicError::ReplicationFactor(_) | CreateTopicError::TooManyPartitions) => {
            ErrorCode::UnknownTopicOrPartition
        }
        AutoCreateError::Refused(error) => create_error_code(error),
        AutoCreateError::Unavailable(error) => match submit_code(error) {
            ErrorCode::NotController | ErrorCode::PolicyViolation => ErrorCode::UnknownTopicOrPartition,
            code => code,
        },
        AutoCreateError::NotOpen => ErrorCode::LeaderNotAvailable,
    }
}
