//! SchemaLeader: a broker reads `_schemas` from its leader, or has the leader make a user's change.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_031;

/// A call of the registry's API. The sender vouches for the user.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ForwardedCall {
    pub principal: ByteString,
    /// The user's IP address and port.
    pub peer: ByteString,
    pub listener: ByteString,
    pub method: ByteString,
    pub target: ByteString,
    pub body: Bytes,
    /// The groups of the user's bearer token, as `Group:NAME`.
    #[field(tag = 0)]
    pub groups: Vec<ByteString>,
    /// Whether only their DENY rules count.
    #[field(tag = 1)]
    pub groups_only_deny: bool,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10031", flexible = "10031+")]
pub struct SchemaLeaderRequest {
    pub topic_id: Uuid,
    pub leader_epoch: i32,
    /// Where to read, unless the request has a call.
    pub offset: i64,
    pub call: Option<ForwardedCall>,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10031", flexible = "10031+")]
pub struct SchemaLeaderResponse {
    /// With `REQUEST_TIMED_OUT`, a call may still take effect. With any other error it has had none.
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The high watermark before the read.
    pub high_watermark: i64,
    /// The HTTP status of a call.
    pub status: i16,
    /// The response to a call, or the batches that were read.
    pub body: Bytes,
}
