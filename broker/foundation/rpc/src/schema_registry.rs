//! SchemaRegistry: one call of the registry's HTTP API, with the rights of the connection's principal.
//!
//! Commands and the console use it, so they need no second address.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_030;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10030", flexible = "10030+")]
pub struct SchemaRegistryRequest {
    pub method: ByteString,
    /// The percent-encoded path and query, such as `/subjects/orders-value/versions?normalize=true`.
    pub target: ByteString,
    pub body: Bytes,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10030", flexible = "10030+")]
pub struct SchemaRegistryResponse {
    /// `POLICY_VIOLATION` if the registry is off on this broker. With an error, the other fields are empty.
    pub error_code: i16,
    /// The HTTP status.
    pub status: i16,
    /// JSON: the result, or `{"error_code": 40401, "message": "..."}`.
    pub body: Bytes,
}
