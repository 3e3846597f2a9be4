//! AccessKeys: lists, creates and revokes the keys with which clients of the SQS API sign.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_040;

pub const LIST: i8 = 0;
pub const CREATE: i8 = 1;
pub const REVOKE: i8 = 2;
/// Encrypts all secrets in the metadata with the first key.
pub const ENCRYPT: i8 = 3;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10040", flexible = "10040+")]
pub struct AccessKeysRequest {
    pub operation: i8,
    /// The user of a new key, or the id of the key to revoke.
    pub name: ByteString,
    /// How long a new key lasts; 0 for no limit.
    pub lifetime_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribedKey {
    pub id: ByteString,
    pub principal: ByteString,
    pub created_ms: i64,
    /// -1 if the key does not expire.
    pub expires_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10040", flexible = "10040+")]
pub struct AccessKeysResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// All keys, or the one that was created or revoked.
    pub keys: Vec<DescribedKey>,
    /// The secret of a new key.
    pub secret: Option<ByteString>,
    /// What [`ENCRYPT`] has encrypted.
    #[field(tag = 0)]
    pub encrypted: Vec<ByteString>,
    /// What it has not, each with the reason.
    #[field(tag = 1)]
    pub failures: Vec<ByteString>,
}
