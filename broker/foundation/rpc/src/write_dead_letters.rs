//! WriteDeadLetters: commits the dead letters of another broker.

use bytes::Bytes;
use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;

pub const VERSION: i16 = 10_006;

/// Asks the leader of a dead-letter partition to commit a batch. Unlike Produce, it needs no ACL on the topic and uses
/// no client quota.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
pub struct WriteDeadLettersRequest {
    pub topic_id: Uuid,
    pub partition: i32,
    pub batch: Bytes,
}

#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Envelope, versions = "10006", flexible = "10006+")]
pub struct WriteDeadLettersResponse {
    /// Empty once the batch is committed.
    pub error: ByteString,
}
