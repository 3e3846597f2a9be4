//! Handing a request to the controller, for the APIs that change metadata.

use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::image::AclOperation;
use goatq_controller::service::SubmitError;
use goatq_controller::service::calls::LeaderRequest;
use goatq_protocol::ErrorCode;

use super::RequestContext;

/// An error as it goes on the wire: code and text.
pub(super) type WireError = (ErrorCode, ByteString);

/// The code of an error that is not about what was asked for, but about who was asked.
pub(super) fn submit_code(error: &SubmitError) -> ErrorCode {
    match error {
        SubmitError::NotLeader { .. } | SubmitError::Stopped => ErrorCode::NotController,
        SubmitError::Unknown => ErrorCode::RequestTimedOut,
        SubmitError::TooLarge(_) => ErrorCode::PolicyViolation,
        SubmitError::Defect(_) => ErrorCode::UnknownServerError,
    }
}

/// What a client is told that may not do something.
pub(super) fn refusal(code: ErrorCode) -> WireError {
    (code, ByteString::from_static(code.name()))
}

/// [`submit`] for what changes the cluster as a whole, to which the client needs the right.
///
/// # Errors
/// The client does not have it, or as there.
pub(super) async fn submit_with<C: LeaderRequest>(
    cx: &RequestContext,
    right: AclOperation,
    command: C,
    timeout_ms: i32,
) -> Result<C::Answer, WireError> {
    cx.check_cluster(right).map_err(refusal)?;
    submit(cx, command, timeout_ms).await
}

/// Submits a command and waits until it is in the image and in effect on this node, so that the client's next request finds
/// it done. `timeout_ms` comes from the client; 0 and less leave it to the broker.
///
/// # Errors
/// The command was not carried out, or not in time: then it may still be.
pub(super) async fn submit<C: LeaderRequest>(
    cx: &RequestContext,
    command: C,
    timeout_ms: i32,
) -> Result<C::Answer, WireError> {
    let patience = match u64::try_from(timeout_ms) {
        Ok(ms) if ms > 0 => Duration::from_millis(ms),
        _ => cx.node.config.current().network.controller_timeout,
    };
    match tokio::time::timeout(patience, cx.node.submit(command)).await {
        Ok(Ok(response)) => Ok(response),
        Ok(Err(error)) => Err((submit_code(&error), error.to_string().into())),
        Err(_) => Err((ErrorCode::RequestTimedOut, "The request timed out.".into())),
    }
}

/// Returns the `error_code` and `error_message` fields of a response.
pub(super) fn error_fields(error: Option<WireError>) -> (i16, Option<ByteString>) {
    match error {
        Some((code, message)) => (code.code(), Some(message)),
        None => (ErrorCode::None.code(), None),
    }
}
