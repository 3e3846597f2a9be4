//! Forward: a broker runs an HTTP user's request on another broker.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::Message;

pub const VERSION: i16 = 10_001;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10001", flexible = "10001+")]
pub struct ForwardRequest {
    pub principal: ByteString,
    /// The user's IP address and port.
    pub peer: ByteString,
    /// The listener whose endpoints the response lists.
    pub listener: ByteString,
    /// The user's request, without its length prefix.
    pub frame: Bytes,
    /// The groups of the user's bearer token, as `Group:NAME`.
    #[field(tag = 0)]
    pub groups: Vec<ByteString>,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10001", flexible = "10001+")]
pub struct ForwardResponse {
    pub error_code: i16,
    /// How long the sender must hold back the user's next request.
    pub user_throttle_ms: i64,
    /// The response to the user's request, without its length prefix.
    pub frame: Bytes,
}
