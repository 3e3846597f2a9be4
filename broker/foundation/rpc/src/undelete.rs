//! Undelete: lists, undeletes and purges recoverable topics.

use bytestring::ByteString;
use goatq_protocol::Uuid;
use goatq_protocol::wire::Message;
use serde::Serialize;

pub const VERSION: i16 = 10_003;
pub const LIST: i8 = 0;
pub const UNDELETE: i8 = 1;
pub const PURGE: i8 = 2;

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10003", flexible = "10003+")]
pub struct UndeleteRequest {
    /// [`LIST`], [`UNDELETE`] or [`PURGE`].
    pub operation: i8,
    pub topic_id: Uuid,
    /// The name that an undeleted topic gets.
    pub name: ByteString,
    /// Whether to undelete a topic with offline or incomplete partitions.
    pub force: bool,
}

#[derive(Debug, Clone, Message)]
#[message(key = Envelope, versions = "10003", flexible = "10003+")]
pub struct UndeleteResponse {
    pub error_code: i16,
    pub error_message: Option<ByteString>,
    /// The result of [`LIST`], latest deletion first.
    pub topics: Vec<DeletedTopic>,
}

#[derive(Debug, Clone, PartialEq, Message, Serialize)]
pub struct DeletedTopic {
    pub name: ByteString,
    pub id: Uuid,
    pub partitions: i32,
    pub deleted_ms: i64,
    pub expires_ms: i64,
    pub offline_partitions: Vec<i32>,
    pub incomplete_partitions: Vec<i32>,
    /// By partition index.
    #[serde(skip)]
    pub assignments: Vec<Assignment>,
}

#[derive(Debug, Clone, PartialEq, Message)]
pub struct Assignment {
    pub leader: i32,
    /// The replicas without those being removed.
    pub target: Vec<i32>,
    pub isr: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
}
