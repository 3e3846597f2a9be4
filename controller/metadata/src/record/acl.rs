//! ACL records.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// Creates or deletes an ACL.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct AclRecord {
    /// Kafka's resource type id.
    pub resource_type: i8,
    /// The resource name or prefix.
    pub resource_name: ByteString,
    /// Kafka's pattern type id.
    pub pattern_type: i8,
    /// The principal.
    pub principal: ByteString,
    /// The client address.
    pub host: ByteString,
    /// Kafka's operation id.
    pub operation: i8,
    /// The permission type: `true` for ALLOW, `false` for DENY.
    pub allows: bool,
    /// Whether this record deletes the ACL.
    pub removed: bool,
}
