//! AuditEvents: a node hands its events to the leader of the audit trail.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_053;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10053", flexible = "10053+")]
pub struct AuditEventsRequest {
    /// Each in JSON, as it is stored.
    pub events: Vec<ByteString>,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10053", flexible = "10053+")]
pub struct AuditEventsResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
}
