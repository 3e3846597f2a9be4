//! Dynamic config records.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

/// Sets or removes one configuration value.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(versions = "0", flexible = "0+")]
pub struct ConfigRecord {
    /// Kafka's resource type id.
    pub resource_type: i8,
    /// The resource.
    pub resource_name: ByteString,
    /// The config key.
    pub key: ByteString,
    /// Its value; null removes it.
    pub value: Option<ByteString>,
}
