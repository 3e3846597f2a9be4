//! DeleteShareGroupOffsets (key 92): deletes the offsets of an empty share group (KIP-932).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Deletes a share group's offsets for the given topics.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteShareGroupOffsets, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupOffsetsRequest {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<DeleteShareTopic>,
}

/// One of [`DeleteShareGroupOffsetsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteShareTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteShareGroupOffsets, versions = "0", flexible = "0+")]
pub struct DeleteShareGroupOffsetsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The topics.
    pub responses: Vec<DeletedShareTopic>,
}

/// One of [`DeleteShareGroupOffsetsResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeletedShareTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
}
