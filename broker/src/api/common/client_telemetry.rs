//! Shared by the client telemetry APIs.

use goatq_protocol::{ErrorCode, Uuid};

use crate::api::RequestContext;
use crate::telemetry::clients::{Client, TelemetryError};

/// Identifies the sender of a request.
pub(in crate::api) fn client(cx: &RequestContext, instance_id: Uuid) -> Client {
    Client {
        instance_id,
        client_id: cx.client_id.as_deref().unwrap_or_default().to_owned(),
        software: cx.connection.keepsake.get().unwrap_or_default(),
        principal: cx.connection.login.principal().to_owned(),
        peer: cx.connection.peer,
        connection: cx.connection.id,
    }
}

/// Returns `telemetry.max.bytes`.
pub(in crate::api) fn max_bytes(cx: &RequestContext) -> i32 {
    cx.node.config.with_layers(|layers| layers.get("telemetry.max.bytes")).unwrap_or_default()
}

pub(in crate::api) fn error_code(error: TelemetryError) -> ErrorCode {
    match error {
        TelemetryError::InvalidInstance => ErrorCode::InvalidRequest,
        TelemetryError::TooEarly => ErrorCode::ThrottlingQuotaExceeded,
        TelemetryError::UnknownSubscription => ErrorCode::UnknownSubscriptionId,
        TelemetryError::UnsupportedCompression => ErrorCode::UnsupportedCompressionType,
        TelemetryError::TooLarge => ErrorCode::TelemetryTooLarge,
        TelemetryError::Malformed => ErrorCode::InvalidRecord,
    }
}
