//! goatQ's own requests for work queues. They travel in private versions of Envelope, at format level 2.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

pub(crate) const DESCRIBE_QUEUES: i16 = 10_004;
pub(crate) const WRITE_DEAD_LETTERS: i16 = 10_006;

/// Asks a broker for the share partitions that it leads.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10004", flexible = "10004+")]
pub(crate) struct DescribeQueuesRequest {
    /// Empty for all groups.
    pub(crate) group: ByteString,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10004", flexible = "10004+")]
pub(crate) struct DescribeQueuesResponse {
    pub(crate) error_code: i16,
    /// An array of `QueuePartition` in JSON.
    pub(crate) partitions: Bytes,
}

/// Asks the leader of a dead-letter partition to commit a batch. Unlike Produce, it needs no ACL on the topic and uses
/// no client quota.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
pub(crate) struct WriteDeadLettersRequest {
    pub(crate) topic_id: Uuid,
    pub(crate) partition: i32,
    pub(crate) batch: Bytes,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
pub(crate) struct WriteDeadLettersResponse {
    /// Empty once the batch is committed.
    pub(crate) error: ByteString,
}
