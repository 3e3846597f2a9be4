//! ResetGroup: sets the offsets of a group, and may remove its members in the same step.

use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::Serialize;

/// The private version of Envelope.
pub const VERSION: i16 = 10_054;

/// Goes to the group's coordinator, which sets all offsets or none.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10054", flexible = "10054+")]
pub struct ResetGroupRequest {
    pub group: ByteString,
    /// Otherwise a group with members gets NON_EMPTY_GROUP.
    pub removes_members: bool,
    pub topics: Vec<ResetTopic>,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct ResetTopic {
    pub name: ByteString,
    /// If the name has another id by now, the reset gets UNKNOWN_TOPIC_ID.
    pub id: Uuid,
    pub partitions: Vec<ResetPartition>,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct ResetPartition {
    pub index: i32,
    pub offset: i64,
    /// The offset that a shift starts from, or -1. If the group has another, the reset gets OFFSET_OUT_OF_RANGE.
    #[field(default = "-1")]
    pub base: i64,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10054", flexible = "10054+")]
pub struct ResetGroupResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The topic that the error is about, if any.
    pub error_topic: Option<ByteString>,
    pub removed: Vec<RemovedMember>,
}

#[derive(Debug, Clone, PartialEq, Message, Serialize)]
pub struct RemovedMember {
    pub instance_id: Option<ByteString>,
    pub client_id: ByteString,
    /// The address, without Java's slash.
    pub host: ByteString,
}
