//! ExpireDelegationToken (key 40): sets the expiry time of a delegation token.

use bytes::Bytes;

use crate::wire::Message;

/// Sets the expiry time of a delegation token (KIP-48).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ExpireDelegationToken, versions = "1-2", flexible = "2+")]
pub struct ExpireDelegationTokenRequest {
    /// The token's HMAC, which is its password.
    pub hmac: Bytes,
    /// The time from now until expiry. A negative value deletes the token.
    pub expiry_time_period_ms: i64,
}

/// The new expiry time.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ExpireDelegationToken, versions = "1-2", flexible = "2+")]
pub struct ExpireDelegationTokenResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// When the token expires.
    pub expiry_timestamp_ms: i64,
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
}
