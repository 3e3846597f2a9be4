//! PushTelemetry (key 72): a client sends its metrics (KIP-714).

use bytes::Bytes;

use crate::Uuid;
use crate::wire::Message;

/// The metrics of one client instance.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = PushTelemetry, versions = "0", flexible = "0+")]
pub struct PushTelemetryRequest {
    /// Id of the client instance.
    pub client_instance_id: Uuid,
    /// The id from GetTelemetrySubscriptions.
    pub subscription_id: i32,
    /// Whether the client is closing.
    pub terminating: bool,
    /// The codec id of `metrics`.
    pub compression_type: i8,
    /// An OpenTelemetry `MetricsData` message.
    pub metrics: Bytes,
}

/// The result of the push.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = PushTelemetry, versions = "0", flexible = "0+")]
pub struct PushTelemetryResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
