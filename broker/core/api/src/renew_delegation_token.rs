//! RenewDelegationToken (key 39, versions 1-2; KIP-48): extends a token's life, up to its maximum lifetime.

use goatq_protocol::message::{RenewDelegationTokenRequest, RenewDelegationTokenResponse};

use super::RequestContext;
use super::common::tokens::alter;

pub(crate) async fn handle(cx: &RequestContext, request: RenewDelegationTokenRequest) -> RenewDelegationTokenResponse {
    let (error_code, expiry_timestamp_ms) = alter(cx, &request.hmac, request.renew_period_ms, true).await;
    RenewDelegationTokenResponse { error_code, expiry_timestamp_ms, throttle_time_ms: 0 }
}
