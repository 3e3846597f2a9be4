//! Guardrails: lists and changes the rules for topics.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_051;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10051", flexible = "10051+")]
pub struct GuardrailsRequest {
    /// A `ChangeGuardrails` in JSON. Empty to list the rules.
    pub change: Bytes,
    /// Describes the rules as they would be after the change, and changes nothing.
    pub validate_only: bool,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10051", flexible = "10051+")]
pub struct GuardrailsResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// A JSON array with the `RuleStatus` of each rule that the user may see.
    pub rules: Bytes,
    /// Whether the user has Alter on the cluster.
    pub is_exempt: bool,
    pub has_authorizer: bool,
}
