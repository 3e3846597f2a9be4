//! CreateDelegationToken (key 38): creates a delegation token.

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Creates a delegation token (KIP-48).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreateDelegationToken, versions = "1-3", flexible = "2+")]
pub struct CreateDelegationTokenRequest {
    /// The owner's principal type.
    #[field(versions = "3+", default = "Some(ByteString::new())")]
    pub owner_principal_type: Option<ByteString>,
    /// The owner's name; null or empty for the requester.
    #[field(versions = "3+", default = "Some(ByteString::new())")]
    pub owner_principal_name: Option<ByteString>,
    /// The principals that may renew the token, besides its owner.
    pub renewers: Vec<TokenPrincipal>,
    /// The maximum lifetime, or -1 for the broker's.
    pub max_lifetime_ms: i64,
}

/// The new token.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = CreateDelegationToken, versions = "1-3", flexible = "2+")]
pub struct CreateDelegationTokenResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The owner's principal type.
    pub principal_type: ByteString,
    /// The owner's name.
    pub principal_name: ByteString,
    /// The requester's principal type.
    #[field(versions = "3+")]
    pub token_requester_principal_type: ByteString,
    /// The requester's name.
    #[field(versions = "3+")]
    pub token_requester_principal_name: ByteString,
    /// When the token was created.
    pub issue_timestamp_ms: i64,
    /// When the token expires unless it is renewed.
    pub expiry_timestamp_ms: i64,
    /// The limit for renewals.
    pub max_timestamp_ms: i64,
    /// The token id, which is its user name.
    pub token_id: ByteString,
    /// The token's HMAC, which is its password.
    pub hmac: Bytes,
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
}

/// An owner or renewer of a token.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct TokenPrincipal {
    /// The principal type, such as `User`.
    pub principal_type: ByteString,
    /// The name.
    pub principal_name: ByteString,
}
