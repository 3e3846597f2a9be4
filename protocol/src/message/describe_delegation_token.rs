//! DescribeDelegationToken (key 41): lists delegation tokens.

use bytes::Bytes;
use bytestring::ByteString;

use super::create_delegation_token::TokenPrincipal;
use crate::wire::Message;

/// Lists delegation tokens (KIP-48).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeDelegationToken, versions = "1-3", flexible = "2+")]
pub struct DescribeDelegationTokenRequest {
    /// Selects tokens by owner, requester or renewer; null for all.
    pub owners: Option<Vec<TokenPrincipal>>,
}

/// The tokens that the client may see.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeDelegationToken, versions = "1-3", flexible = "2+")]
pub struct DescribeDelegationTokenResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The tokens.
    pub tokens: Vec<DescribedDelegationToken>,
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
}

/// One of [`DescribeDelegationTokenResponse::tokens`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedDelegationToken {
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
    pub issue_timestamp: i64,
    /// When the token expires unless it is renewed.
    pub expiry_timestamp: i64,
    /// The limit for renewals.
    pub max_timestamp: i64,
    /// The token id, which is its user name.
    pub token_id: ByteString,
    /// The token's HMAC, which is its password.
    pub hmac: Bytes,
    /// The principals that may renew the token.
    pub renewers: Vec<TokenPrincipal>,
}
