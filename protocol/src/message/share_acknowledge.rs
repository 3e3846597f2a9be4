//! ShareAcknowledge (key 79): acknowledges records that a share group member acquired (KIP-932). Version 2 can renew
//! acquisition locks (KIP-1222).

use bytestring::ByteString;

use super::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use crate::Uuid;
use crate::wire::Message;

/// Acknowledges records.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareAcknowledge, versions = "1-2", flexible = "0+")]
pub struct ShareAcknowledgeRequest {
    /// Id of the group.
    pub group_id: Option<ByteString>,
    /// Id of the member.
    pub member_id: Option<ByteString>,
    /// Epoch of the share session; -1 ends it.
    pub share_session_epoch: i32,
    /// Whether any acknowledgement renews an acquisition lock.
    #[field(versions = "2+")]
    pub is_renew_ack: bool,
    /// The topics.
    pub topics: Vec<AcknowledgeTopic>,
}

/// One of [`ShareAcknowledgeRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcknowledgeTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AcknowledgePartition>,
}

/// One of [`AcknowledgeTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcknowledgePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The acknowledgements, by offset range.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// The acknowledgement of a contiguous range of records.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcknowledgementBatch {
    /// The first offset of the range.
    pub first_offset: i64,
    /// The last offset of the range, inclusive.
    pub last_offset: i64,
    /// One type for the whole range, or one per offset: 0 gap, 1 accept, 2 release, 3 reject, 4 renew.
    pub acknowledge_types: Vec<i8>,
}

/// The result for each partition.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareAcknowledge, versions = "1-2", flexible = "0+")]
pub struct ShareAcknowledgeResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// How long acquired records stay locked, in ms.
    #[field(versions = "2+")]
    pub acquisition_lock_timeout_ms: i32,
    /// The topics.
    pub responses: Vec<AcknowledgedTopic>,
    /// Addresses of the brokers named in `current_leader`.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One of [`ShareAcknowledgeResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcknowledgedTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<AcknowledgedPartition>,
}

/// One of [`AcknowledgedTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcknowledgedPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The current leader, if the client should switch to it.
    pub current_leader: LeaderIdAndEpoch,
}
