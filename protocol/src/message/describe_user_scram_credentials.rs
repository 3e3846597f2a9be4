//! DescribeUserScramCredentials (key 50): lists SCRAM credentials.

use bytestring::ByteString;

use crate::wire::Message;

/// Describes users' SCRAM credentials (KIP-554).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeUserScramCredentials, versions = "0", flexible = "0+")]
pub struct DescribeUserScramCredentialsRequest {
    /// The users; null or empty for all.
    pub users: Option<Vec<ScramUser>>,
}

/// One of [`DescribeUserScramCredentialsRequest::users`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ScramUser {
    /// Name of the user.
    pub name: ByteString,
}

/// Each user's mechanisms and iteration counts. Contains no secrets.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeUserScramCredentials, versions = "0", flexible = "0+")]
pub struct DescribeUserScramCredentialsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// One for each user.
    pub results: Vec<ScramUserResult>,
}

/// One of [`DescribeUserScramCredentialsResponse::results`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ScramUserResult {
    /// Name of the user.
    pub user: ByteString,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The user's credentials.
    pub credential_infos: Vec<ScramCredentialInfo>,
}

/// One of [`ScramUserResult::credential_infos`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ScramCredentialInfo {
    /// 1 for SCRAM-SHA-256, 2 for SCRAM-SHA-512.
    pub mechanism: i8,
    /// The iteration count of the password hash.
    pub iterations: i32,
}
