//! Forwards metadata changes to the active controller.

use std::time::Duration;

use bytestring::ByteString;
use goatq_controller::service::calls::LeaderRequest;
use goatq_metadata::SubmitError;
use goatq_metadata::decide::undelete::PurgeTopics;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use tokio::time::{Instant, timeout_at};

use crate::RequestContext;

/// An error code and message, as sent in a response.
pub(crate) type WireError = (ErrorCode, ByteString);

/// Maps a failure to submit a command, as opposed to the command's own result, to its error code.
pub(crate) fn submit_code(error: &SubmitError) -> ErrorCode {
    match error {
        SubmitError::NotLeader { .. } | SubmitError::Stopped => ErrorCode::NotController,
        SubmitError::Unknown => ErrorCode::RequestTimedOut,
        SubmitError::TooLarge(_) => ErrorCode::PolicyViolation,
        SubmitError::Defect(_) => ErrorCode::UnknownServerError,
    }
}

/// Builds an error whose message is the code's name, as used for authorization failures.
pub(crate) fn refusal(code: ErrorCode) -> WireError {
    (code, ByteString::from_static(code.name()))
}

/// Authorizes an operation on the cluster, then calls [`submit`].
///
/// # Errors
/// Returns `CLUSTER_AUTHORIZATION_FAILED` or any error from `submit`.
pub(crate) async fn submit_authorized<C: LeaderRequest>(
    cx: &RequestContext,
    operation: AclOperation,
    command: C,
    timeout_ms: i32,
) -> Result<C::Answer, WireError> {
    cx.check_cluster(operation).map_err(refusal)?;
    submit(cx, command, timeout_ms).await
}

/// Submits a command and waits until this node has applied it, so the client's next request sees the change.
/// `timeout_ms` comes from the client; 0 or less selects the broker's default.
///
/// # Errors
/// Returns an error if the command failed or timed out. After a timeout it may still take effect.
pub(crate) async fn submit<C: LeaderRequest>(
    cx: &RequestContext,
    command: C,
    timeout_ms: i32,
) -> Result<C::Answer, WireError> {
    submit_by(cx, command, deadline(cx, timeout_ms)).await
}

/// Like [`submit`], for a request that has spent some of its time already.
pub(crate) async fn submit_by<C: LeaderRequest>(
    cx: &RequestContext,
    command: C,
    deadline: Instant,
) -> Result<C::Answer, WireError> {
    match timeout_at(deadline, cx.node.controller.submit(command)).await {
        Ok(Ok(response)) => {
            // The change is committed, however long this node's disks take.
            timeout_at(deadline, cx.node.applied.wait_for(cx.node.controller.image().applied_index)).await.ok();
            Ok(response)
        }
        Ok(Err(SubmitError::TooLarge(reason))) => {
            Err((ErrorCode::PolicyViolation, format!("the metadata has no room for the change: {reason}").into()))
        }
        Ok(Err(error)) => Err((submit_code(&error), error.to_string().into())),
        Err(_) => Err((ErrorCode::RequestTimedOut, "The request timed out.".into())),
    }
}

/// Returns when a request to the controller times out. A `timeout_ms` of 0 or less selects the broker's default.
pub(crate) fn deadline(cx: &RequestContext, timeout_ms: i32) -> Instant {
    let timeout = match u64::try_from(timeout_ms) {
        Ok(ms) if ms > 0 => Duration::from_millis(ms),
        _ => cx.node.config.current().network.controller_timeout,
    };
    Instant::now() + timeout
}

/// Waits until this node has applied all that the controller has committed, by way of an empty command.
pub(crate) async fn catch_up(cx: &RequestContext) -> Result<(), WireError> {
    submit(cx, PurgeTopics::default(), 0).await.map(drop)
}

/// Returns the `error_code` and `error_message` fields of a response.
pub(crate) fn error_fields(error: Option<WireError>) -> (i16, Option<ByteString>) {
    match error {
        Some((code, message)) => (code.code(), Some(message)),
        None => (ErrorCode::None.code(), None),
    }
}
