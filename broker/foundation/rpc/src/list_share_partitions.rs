//! ListSharePartitions: a share coordinator lists the share partitions that a broker leads.

use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

/// The private version of Envelope.
pub const VERSION: i16 = 10_016;

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10016", flexible = "10016+")]
pub struct ListSharePartitionsRequest {
    pub leader: i32,
    /// Always set. Without it, release 0.8 leaves out the partitions of queue topics that the broker only follows.
    #[field(tag = 0)]
    pub follows: bool,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10016", flexible = "10016+")]
pub struct ListSharePartitionsResponse {
    pub error_code: i16,
    pub partitions: Vec<ListedSharePartition>,
    /// The partitions of `__share_group_state` that the list covers in full.
    #[field(tag = 0)]
    pub shards: Vec<i32>,
}

/// A share partition and its stored progress.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ListedSharePartition {
    pub group: ByteString,
    pub topic: Uuid,
    pub partition: i32,
    pub start_offset: i64,
    pub delivery_complete_count: i32,
}
