//! What goes wrong between leaders of partitions, group coordinators and share coordinators, as members of share groups are told.

use goatq_protocol::ErrorCode;

use super::submit::WireError;
use crate::coordinator::share::error::ShareStateError;

/// Kafka tells members less than brokers tell each other.
pub(super) fn told(error: ShareStateError) -> WireError {
    let code = match error {
        ShareStateError::FencedLeader | ShareStateError::FencedState => ErrorCode::NotLeaderOrFollower,
        ShareStateError::UnknownPartition | ShareStateError::NegativePartition => ErrorCode::UnknownTopicOrPartition,
        ShareStateError::NotCoordinator | ShareStateError::Loading | ShareStateError::NotAvailable => {
            ErrorCode::CoordinatorNotAvailable
        }
        ShareStateError::Denied => ErrorCode::ClusterAuthorizationFailed,
        ShareStateError::NotBegun
        | ShareStateError::TooMuch
        | ShareStateError::InvalidBatch
        | ShareStateError::Unexpected => ErrorCode::UnknownServerError,
    };
    (code, error.to_string().into())
}
