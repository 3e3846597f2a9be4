//! AlterUserScramCredentials (key 51): sets and deletes SCRAM credentials.

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Changes users' SCRAM credentials (KIP-554).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterUserScramCredentials, versions = "0", flexible = "0+")]
pub struct AlterUserScramCredentialsRequest {
    /// Credentials to delete.
    pub deletions: Vec<ScramCredentialDeletion>,
    /// Credentials to set.
    pub upsertions: Vec<ScramCredentialUpsertion>,
}

/// One of [`AlterUserScramCredentialsRequest::deletions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ScramCredentialDeletion {
    /// Name of the user.
    pub name: ByteString,
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
}

/// One of [`AlterUserScramCredentialsRequest::upsertions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ScramCredentialUpsertion {
    /// Name of the user.
    pub name: ByteString,
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    /// The iteration count of the password hash.
    pub iterations: i32,
    /// The salt of the password hash.
    pub salt: Bytes,
    /// The hashed password.
    pub salted_password: Bytes,
}

/// The result for each user.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = AlterUserScramCredentials, versions = "0", flexible = "0+")]
pub struct AlterUserScramCredentialsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// One for each user.
    pub results: Vec<AlteredScramUser>,
}

/// One of [`AlterUserScramCredentialsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AlteredScramUser {
    /// Name of the user.
    pub user: ByteString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
