//! Response fields that ShareFetch and ShareAcknowledge have in common.

use goatq_config::group::ShareRules;
use goatq_protocol::message::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use goatq_protocol::{ErrorCode, Uuid};
use goatq_queues::session::SessionError;

use super::partition_error::leader_hint;
use super::submit::WireError;
use crate::RequestContext;

/// Returns the leader hint for a NOT_LEADER_OR_FOLLOWER error, and adds the leader to `endpoints`.
pub(crate) fn current_leader(
    cx: &RequestContext,
    (topic, partition): (Uuid, i32),
    error: i16,
    endpoints: &mut Vec<NodeEndpoint>,
) -> LeaderIdAndEpoch {
    if error != ErrorCode::NotLeaderOrFollower.code() {
        return LeaderIdAndEpoch::default();
    }
    let image = cx.node.image();
    let hint = image.topics.by_id(&topic).and_then(|topic| leader_hint(cx, &topic.name, partition));
    hint.map(|hint| hint.into_current_leader(endpoints)).unwrap_or_default()
}

/// Returns the acquisition lock timeout.
pub(crate) fn lock_timeout_ms(rules: &ShareRules) -> i32 {
    i32::try_from(rules.lock.as_millis()).unwrap_or(i32::MAX)
}

/// The error for a request without a group id.
pub(crate) fn null_group_error() -> WireError {
    (ErrorCode::InvalidRequest, "The group id must not be null.".into())
}

/// Maps a [`SessionError`] to its error code and message.
pub(crate) fn session_error(error: SessionError) -> WireError {
    let code = match error {
        SessionError::NotFound => ErrorCode::ShareSessionNotFound,
        SessionError::InvalidEpoch => ErrorCode::InvalidShareSessionEpoch,
        SessionError::TooManyPartitions => ErrorCode::InvalidRequest,
        SessionError::TooMany | SessionError::NoMemory => ErrorCode::ShareSessionLimitReached,
    };
    (code, error.to_string().into())
}
