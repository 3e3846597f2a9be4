//! GetTelemetrySubscriptions (key 71): a client learns which metrics to push, and how often (KIP-714).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Requests the client's subscription.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = GetTelemetrySubscriptions, versions = "0", flexible = "0+")]
pub struct GetTelemetrySubscriptionsRequest {
    /// Id of the client instance, or zero to request one.
    pub client_instance_id: Uuid,
}

/// The union of the subscriptions that match the client.
#[derive(Debug, Clone, PartialEq, Eq, Message)]
#[message(key = GetTelemetrySubscriptions, versions = "0", flexible = "0+")]
pub struct GetTelemetrySubscriptionsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Id of the client instance.
    pub client_instance_id: Uuid,
    /// Identifies this subscription in PushTelemetry.
    pub subscription_id: i32,
    /// Codec ids in order of preference.
    pub accepted_compression_types: Vec<i8>,
    /// Time between pushes, in ms.
    pub push_interval_ms: i32,
    /// The size limit of a push.
    pub telemetry_max_bytes: i32,
    /// Whether sums are sent as the change since the last push.
    pub delta_temporality: bool,
    /// Prefixes of metric names; `*` selects all.
    pub requested_metrics: Vec<ByteString>,
}
