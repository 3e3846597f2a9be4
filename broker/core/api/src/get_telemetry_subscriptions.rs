//! GetTelemetrySubscriptions (71), version 0: which metrics a client should push (KIP-714).
//!
//! Kafka advertises this API only with a metrics plugin. goatQ always does, because a Java client that once finds it
//! missing never asks again. Kafka requests deltas; goatQ requests cumulative sums, which are Prometheus counters as
//! they are. As in Kafka, no ACL applies.

use goatq_protocol::message::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};
use goatq_protocol::record::Compression;

use super::RequestContext;
use super::common::client_telemetry::{client, error_code, max_bytes};

/// In order of preference.
const CODECS: [Compression; 4] = [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

pub(crate) async fn handle(
    cx: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let id = request.client_instance_id;
    let client = client(cx, if id.is_zero() { cx.node.groups.new_client_instance_id() } else { id });
    let telemetry = &cx.node.metrics.clients;
    let subscription = telemetry.subscription(&cx.node.image(), &client);
    if let Err(error) = telemetry.admit_get(&client, &subscription, cx.node.clock.monotonic()) {
        return GetTelemetrySubscriptionsResponse { error_code: error_code(error).code(), ..Default::default() };
    }
    GetTelemetrySubscriptionsResponse {
        client_instance_id: client.instance_id,
        subscription_id: subscription.id,
        accepted_compression_types: CODECS.map(|codec| codec.codec().cast_signed()).to_vec(),
        push_interval_ms: subscription.interval_ms.cast_signed(),
        telemetry_max_bytes: max_bytes(cx),
        delta_temporality: false,
        requested_metrics: subscription.prefixes.into_iter().map(Into::into).collect(),
        ..GetTelemetrySubscriptionsResponse::default()
    }
}
