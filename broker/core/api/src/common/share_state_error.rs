//! Maps errors between partition leaders, group coordinators and share coordinators to the codes share group members
//! see.

use goatq_coordinator::share::error::ShareStateError;
use goatq_protocol::ErrorCode;
use goatq_queues::LoadError;

use super::submit::WireError;

/// Converts an error for a client. As in Kafka, clients get less specific codes than brokers do.
pub(crate) fn to_wire_error(error: impl Into<LoadError>) -> WireError {
    let error = match error.into() {
        LoadError::State(error) => error,
        // Every share consumer retries this code.
        LoadError::Memory(error) => return (ErrorCode::NotLeaderOrFollower, error.to_string().into()),
    };
    let code = match error {
        ShareStateError::FencedLeader | ShareStateError::FencedState => ErrorCode::NotLeaderOrFollower,
        ShareStateError::UnknownPartition | ShareStateError::NegativePartition => ErrorCode::UnknownTopicOrPartition,
        ShareStateError::NotCoordinator | ShareStateError::Loading | ShareStateError::NotAvailable => {
            ErrorCode::CoordinatorNotAvailable
        }
        ShareStateError::Denied => ErrorCode::ClusterAuthorizationFailed,
        ShareStateError::NotInitialized
        | ShareStateError::TooManyBatches
        | ShareStateError::InvalidBatch
        | ShareStateError::Unexpected => ErrorCode::UnknownServerError,
    };
    (code, error.to_string().into())
}
