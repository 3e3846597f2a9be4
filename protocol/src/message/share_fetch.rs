//! ShareFetch (key 78): acquires records for a share group member and acknowledges earlier ones (KIP-932). Version 2
//! adds a strict record limit (KIP-1206) and lock renewal (KIP-1222).

use bytestring::ByteString;

use super::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use super::share_acknowledge::AcknowledgementBatch;
use crate::Uuid;
use crate::wire::{Message, Records};

/// Fetches and acknowledges records.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareFetch, versions = "1-2", flexible = "0+")]
pub struct ShareFetchRequest {
    /// Id of the group.
    pub group_id: Option<ByteString>,
    /// Id of the member.
    pub member_id: Option<ByteString>,
    /// Epoch of the share session: 0 begins one, -1 ends it.
    pub share_session_epoch: i32,
    /// How long to wait for `min_bytes`, ms.
    pub max_wait_ms: i32,
    /// The minimum bytes to accumulate before responding.
    pub min_bytes: i32,
    /// A soft limit on the bytes in the response.
    #[field(default = "i32::MAX")]
    pub max_bytes: i32,
    /// The maximum records in the response. It may be exceeded to align with batch boundaries.
    pub max_records: i32,
    /// The preferred number of records per acquired and acknowledged batch.
    pub batch_size: i32,
    /// 0 acquires whole batches, 1 enforces `max_records` strictly.
    #[field(versions = "2+")]
    pub share_acquire_mode: i8,
    /// Whether any acknowledgement renews an acquisition lock.
    #[field(versions = "2+")]
    pub is_renew_ack: bool,
    /// The topics that join the session or carry acknowledgements.
    pub topics: Vec<ShareFetchTopic>,
    /// The partitions to remove from the session, by topic.
    pub forgotten_topics_data: Vec<ForgottenShareTopic>,
}

/// One of [`ShareFetchRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareFetchTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<ShareFetchPartition>,
}

/// One of [`ShareFetchTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareFetchPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The acknowledgements, by offset range.
    pub acknowledgement_batches: Vec<AcknowledgementBatch>,
}

/// One of [`ShareFetchRequest::forgotten_topics_data`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ForgottenShareTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// Indexes of the partitions.
    pub partitions: Vec<i32>,
}

/// The records.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = ShareFetch, versions = "1-2", flexible = "0+")]
pub struct ShareFetchResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// How long acquired records stay locked, in ms.
    pub acquisition_lock_timeout_ms: i32,
    /// The topics.
    pub responses: Vec<ShareFetchedTopic>,
    /// Addresses of the brokers named in `current_leader`.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One of [`ShareFetchResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareFetchedTopic {
    /// Id of the topic.
    pub topic_id: Uuid,
    /// The partitions.
    pub partitions: Vec<ShareFetchedPartition>,
}

/// One of [`ShareFetchedTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ShareFetchedPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The fetch error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    pub error_message: Option<ByteString>,
    /// The acknowledgement error code, or 0 on success.
    pub acknowledge_error_code: i16,
    /// The error message, or null.
    pub acknowledge_error_message: Option<ByteString>,
    /// The current leader, if the client should switch to it.
    pub current_leader: LeaderIdAndEpoch,
    /// Record batches. The member may process only the offsets in `acquired_records`.
    pub records: Option<Records>,
    /// The records that the member acquired.
    pub acquired_records: Vec<AcquiredRecords>,
}

/// A contiguous range of acquired records.
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AcquiredRecords {
    /// The first offset of the range.
    pub first_offset: i64,
    /// The last offset of the range, inclusive.
    pub last_offset: i64,
    /// The number of deliveries, including this one.
    pub delivery_count: i16,
}
