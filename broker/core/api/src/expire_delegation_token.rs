//! ExpireDelegationToken (key 40, versions 1-2; KIP-48): sets a token's expiry time, or deletes the token.

use goatq_protocol::message::{ExpireDelegationTokenRequest, ExpireDelegationTokenResponse};

use super::RequestContext;
use super::common::tokens::alter;

pub(crate) async fn handle(
    cx: &RequestContext,
    request: ExpireDelegationTokenRequest,
) -> ExpireDelegationTokenResponse {
    let (error_code, expiry_timestamp_ms) = alter(cx, &request.hmac, request.expiry_time_period_ms, false).await;
    ExpireDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 }
}
