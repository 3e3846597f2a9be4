//! RenewDelegationToken (key 39): renews a delegation token.

use bytes::Bytes;

use crate::wire::Message;

/// Renews a delegation token (KIP-48).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = RenewDelegationToken, versions = "1-2", flexible = "2+")]
pub struct RenewDelegationTokenRequest {
    /// The token's HMAC, which is its password.
    pub hmac: Bytes,
    /// The time from now until expiry, or -1 for the broker's default.
    pub renew_period_ms: i64,
}

/// The new expiry time.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = RenewDelegationToken, versions = "1-2", flexible = "2+")]
pub struct RenewDelegationTokenResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// When the token expires.
    pub expiry_timestamp_ms: i64,
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
}
