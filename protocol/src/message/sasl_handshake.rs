//! SaslHandshake (key 17): negotiates the SASL mechanism.

use bytestring::ByteString;

use crate::wire::Message;

/// Selects a SASL mechanism (KIP-43).
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SaslHandshake, versions = "0-1")]
pub struct SaslHandshakeRequest {
    /// The mechanism name, such as `SCRAM-SHA-512`.
    pub mechanism: ByteString,
}

/// Reports whether the mechanism is enabled.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = SaslHandshake, versions = "0-1")]
pub struct SaslHandshakeResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The enabled mechanisms.
    pub mechanisms: Vec<ByteString>,
}
