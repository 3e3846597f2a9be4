//! DeleteTopics (key 20): deletes topics.
//!
//! Version 6 can identify topics by id.

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Deletes topics.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteTopics, versions = "1-6", flexible = "4+")]
pub struct DeleteTopicsRequest {
    /// The topics.
    #[field(versions = "6+")]
    pub topics: Vec<DeleteTopicState>,
    /// Names of the topics, before version 6.
    #[field(versions = "1-5")]
    pub topic_names: Vec<ByteString>,
    /// The request timeout in ms.
    pub timeout_ms: i32,
}

/// One of [`DeleteTopicsRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeleteTopicState {
    /// Name of the topic; null when `topic_id` is given.
    pub name: Option<ByteString>,
    /// Id of the topic, zero if unknown.
    pub topic_id: Uuid,
}

/// The result for each topic.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DeleteTopics, versions = "1-6", flexible = "4+")]
pub struct DeleteTopicsResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The results, one per topic or resource.
    pub responses: Vec<DeletableTopicResult>,
}

/// One of [`DeleteTopicsResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DeletableTopicResult {
    /// Name of the topic; null if the requested topic id is unknown.
    #[field(nullable = "6+")]
    pub name: Option<ByteString>,
    /// Id of the topic, zero if unknown.
    #[field(versions = "6+")]
    pub topic_id: Uuid,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "5+")]
    pub error_message: Option<ByteString>,
}
