//! Shared by the client telemetry APIs.

use goatq_protocol::{ErrorCode, Uuid};
use goatq_runtime::telemetry::clients::{Client, TelemetryError};

use crate::RequestContext;

/// Identifies the sender of a request.
pub(crate) fn client(cx: &RequestContext, instance_id: Uuid) -> Client {
    Client {
        instance_id,
        client_id: cx.client_id.as_deref().unwrap_or_default().to_owned(),
        software: cx.connection.extensions.get().unwrap_or_default(),
        principal: cx.connection.login.principal().to_owned(),
        peer: cx.connection.peer,
        connection: cx.connection.id,
    }
}

/// Returns `telemetry.max.bytes`.
pub(crate) fn max_bytes(cx: &RequestContext) -> i32 {
    cx.node.config.current().network.telemetry_max_bytes
}

pub(crate) fn error_code(error: TelemetryError) -> ErrorCode {
    match error {
        TelemetryError::InvalidInstance => ErrorCode::InvalidRequest,
        TelemetryError::TooEarly => ErrorCode::ThrottlingQuotaExceeded,
        TelemetryError::UnknownSubscription => ErrorCode::UnknownSubscriptionId,
        TelemetryError::UnsupportedCompression => ErrorCode::UnsupportedCompressionType,
        TelemetryError::TooLarge => ErrorCode::TelemetryTooLarge,
        TelemetryError::Malformed => ErrorCode::InvalidRecord,
    }
}
