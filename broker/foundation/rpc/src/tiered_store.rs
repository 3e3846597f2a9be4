//! TieredStore: remote sizes, and the takeover of the object store.

use bytestring::ByteString;
use goatq_protocol::wire::Message;

pub const VERSION: i16 = 10_021;
pub const SIZES: i8 = 0;
pub const CLAIM: i8 = 1;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10021", flexible = "10021+")]
pub struct TieredStoreRequest {
    /// [`SIZES`] or [`CLAIM`].
    pub operation: i8,
    /// The topic of [`SIZES`].
    pub topic: ByteString,
    /// Whether [`CLAIM`] accepts a store that lacks objects.
    pub force: bool,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10021", flexible = "10021+")]
pub struct TieredStoreResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The tiered partitions of the topic that the broker leads.
    pub sizes: Vec<RemoteSize>,
    /// The objects that a forced takeover found missing.
    pub missing_objects: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct RemoteSize {
    pub partition: i32,
    pub bytes: i64,
}
