//! Dynamic config records.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

use super::MetadataRecord;

/// The resource type of the config records that hold annotations.
const ANNOTATION_TYPE: i8 = 125;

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

impl ConfigRecord {
    pub(crate) fn is_annotation(&self) -> bool {
        self.resource_type == ANNOTATION_TYPE
    }
}

/// Returns the record that sets an annotation, or removes it if `value` is `None`. It needs
/// format level 3.
pub fn annotation(subject: &str, key: &str, value: Option<&str>) -> MetadataRecord {
    let resource_name = subject.into();
    let value = value.map(ByteString::from);
    ConfigRecord { resource_type: ANNOTATION_TYPE, resource_name, key: key.into(), value }.into()
}
