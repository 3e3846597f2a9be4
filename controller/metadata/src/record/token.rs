//! Delegation token records. They hold no secret: a broker derives a token's HMAC from its id.

use bytestring::ByteString;
use goatq_protocol::wire::Message;
use serde::{Deserialize, Serialize};

/// Creates or replaces a delegation token. Principals have the form `Type:name`.
#[derive(Debug, Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
#[message(versions = "0", flexible = "0+")]
pub struct DelegationTokenRecord {
    /// The token id.
    pub token_id: ByteString,
    /// A hash of the HMAC, by which requests name the token.
    pub fingerprint: ByteString,
    /// The principal that the token authenticates.
    pub owner: ByteString,
    /// The principal that created the token.
    pub requester: ByteString,
    /// The principals that may renew and expire the token, besides the owner.
    pub renewers: Vec<ByteString>,
    /// When the token was created.
    pub issue_timestamp_ms: i64,
    /// When the token expires. Never after `max_timestamp_ms`.
    pub expiry_timestamp_ms: i64,
    /// The limit for renewals.
    pub max_timestamp_ms: i64,
    /// The groups of the requester's bearer token. Their DENY rules bind this token too.
    #[field(tag = 0)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<ByteString>,
}

impl DelegationTokenRecord {
    /// Whether the expiry time has passed.
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expiry_timestamp_ms < now_ms
    }
}

/// Deletes a delegation token.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct RemoveDelegationTokenRecord {
    /// The token id.
    pub token_id: ByteString,
}
