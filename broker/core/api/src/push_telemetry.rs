//! PushTelemetry (72), version 0: a client sends its metrics (KIP-714).
//!
//! Kafka passes them to a plugin. goatQ keeps the subscribed metrics of each client's last push for `/metrics/clients`.
//! As in Kafka, no ACL applies.

use goatq_protocol::ErrorCode;
use goatq_protocol::message::{PushTelemetryRequest, PushTelemetryResponse};
use goatq_runtime::telemetry::clients::samples::Samples;
use goatq_runtime::telemetry::clients::{TelemetryError, otlp};

use super::RequestContext;
use super::common::client_telemetry::{client, error_code, max_bytes};

pub(crate) async fn handle(cx: &RequestContext, request: PushTelemetryRequest) -> PushTelemetryResponse {
    let error = push(cx, request).await.err();
    cx.node.metrics.clients.count_push(error);
    PushTelemetryResponse { throttle_time_ms: 0, error_code: error.map_or(ErrorCode::None, error_code).code() }
}

async fn push(cx: &RequestContext, request: PushTelemetryRequest) -> Result<(), TelemetryError> {
    let node = cx.node.clone();
    let client = client(cx, request.client_instance_id);
    let subscription = node.metrics.clients.subscription(&node.image(), &client);
    let codec = node.metrics.clients.admit_push(&client, &subscription, &request, node.clock.monotonic())?;
    let limit = u64::from(max_bytes(cx).unsigned_abs());
    if request.metrics.len() as u64 > limit {
        return Err(TelemetryError::TooLarge);
    }
    if request.metrics.is_empty() || subscription.prefixes.is_empty() {
        return Ok(());
    }
    let _slot = cx.node.decompression_lock.0.acquire().await;
    let store = move || {
        let data = otlp::decode(request.metrics, codec, limit)?;
        node.metrics.clients.store(&client, Samples::new(&data, &client, &subscription));
        Ok(())
    };
    cx.node.offload.run(store).await
}
