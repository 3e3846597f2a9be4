//! Maps group coordinator errors to Kafka error codes.

use goatq_coordinator::group::error::GroupError;
use goatq_protocol::ErrorCode;

/// Returns the wire code for an optional error, or 0 for success.
pub(crate) fn code(error: Option<GroupError>) -> i16 {
    error.map_or(ErrorCode::None, error_code).code()
}

/// Maps a group coordinator error to its error code.
pub(crate) fn error_code(error: GroupError) -> ErrorCode {
    match error {
        GroupError::InvalidGroupId => ErrorCode::InvalidGroupId,
        GroupError::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
        GroupError::UnknownMember => ErrorCode::UnknownMemberId,
        GroupError::FencedInstance => ErrorCode::FencedInstanceId,
        GroupError::IllegalGeneration => ErrorCode::IllegalGeneration,
        GroupError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        GroupError::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
        GroupError::MemberIdRequired => ErrorCode::MemberIdRequired,
        GroupError::GroupFull => ErrorCode::GroupMaxSizeReached,
        GroupError::GroupNotFound | GroupError::NotClassic | GroupError::CustomAssignor => ErrorCode::GroupIdNotFound,
        GroupError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        GroupError::SubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        GroupError::FencedEpoch => ErrorCode::FencedMemberEpoch,
        GroupError::StaleEpoch => ErrorCode::StaleMemberEpoch,
        GroupError::UnreleasedInstance => ErrorCode::UnreleasedInstanceId,
        GroupError::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
        GroupError::InvalidPattern(_) => ErrorCode::InvalidRegularExpression,
        GroupError::TooOld => ErrorCode::UnsupportedVersion,
        GroupError::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        GroupError::UnstableOffset => ErrorCode::UnstableOffsetCommit,
        GroupError::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        GroupError::NotCoordinator => ErrorCode::NotCoordinator,
        GroupError::Loading => ErrorCode::CoordinatorLoadInProgress,
        GroupError::MemoryExhausted => ErrorCode::PolicyViolation,
        GroupError::NotAvailable => ErrorCode::CoordinatorNotAvailable,
        GroupError::Unexpected => ErrorCode::UnknownServerError,
    }
}
