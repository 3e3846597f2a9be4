//! Submits quorum membership changes and maps their errors to Kafka error codes.

use bytestring::ByteString;
use goatq_controller::raft::voters::VoterError;
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;

use super::submit::{WireError, submit_authorized};
use crate::RequestContext;

/// Maps a voter change error to its error code.
fn error_code(error: &VoterError) -> ErrorCode {
    match error {
        VoterError::Cluster { .. } => ErrorCode::InconsistentClusterId,
        VoterError::Unsupported => ErrorCode::UnsupportedVersion,
        VoterError::Invalid | VoterError::Last(_) | VoterError::InUse(_) => ErrorCode::InvalidRequest,
        VoterError::Duplicate(_) => ErrorCode::DuplicateVoter,
        VoterError::NotFound { .. } => ErrorCode::VoterNotFound,
        VoterError::Lagging { .. } | VoterError::Busy => ErrorCode::RequestTimedOut,
        VoterError::Unknown(_) => ErrorCode::ControllerIdNotRegistered,
    }
}

/// Submits a membership change to the quorum leader. Returns the error code and message for the client.
pub(crate) async fn change_members<C>(cx: &RequestContext, change: C, timeout_ms: i32) -> (i16, Option<ByteString>)
where
    C: LeaderRequest<Answer = Result<(), VoterError>>,
{
    response_fields(submit_authorized(cx, AclOperation::Alter, change, timeout_ms).await)
}

/// Converts the result of a membership change to the error code and message for the client.
pub(crate) fn response_fields(result: Result<Result<(), VoterError>, WireError>) -> (i16, Option<ByteString>) {
    match result {
        Ok(Ok(())) => (ErrorCode::None.code(), None),
        Ok(Err(error)) => (error_code(&error).code(), Some(error.to_string().into())),
        Err((code, message)) => (code.code(), Some(message)),
    }
}
