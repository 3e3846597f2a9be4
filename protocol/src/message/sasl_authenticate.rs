//! SaslAuthenticate (key 36): carries the SASL authentication exchange.

use bytes::Bytes;
use bytestring::ByteString;

use crate::wire::Message;

/// Sends a SASL token to the broker (KIP-152).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SaslAuthenticate, versions = "0-2", flexible = "2+")]
pub struct SaslAuthenticateRequest {
    /// The client's token, as defined by the mechanism.
    pub auth_bytes: Bytes,
}

/// The broker's next SASL token, or an error.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SaslAuthenticate, versions = "0-2", flexible = "2+")]
pub struct SaslAuthenticateResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The broker's token, as defined by the mechanism.
    pub auth_bytes: Bytes,
    /// The time in ms after which the client must re-authenticate (KIP-368); 0 for never.
    #[field(versions = "1+")]
    pub session_lifetime_ms: i64,
}
