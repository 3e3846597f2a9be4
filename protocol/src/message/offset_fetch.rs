//! OffsetFetch (key 9): reads the committed offsets of groups.
//!
//! Version 7 adds `require_stable`, 8 multiple groups (KIP-709), 9 member epochs (KIP-848), and 10 topic ids.

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Fetches the committed offsets of groups.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetFetch, versions = "1-10", flexible = "6+")]
pub struct OffsetFetchRequest {
    /// The groups.
    #[field(versions = "8+")]
    pub groups: Vec<OffsetFetchRequestGroup>,
    /// The group id. Versions before 8 support only one group.
    #[field(versions = "1-7")]
    pub group_id: ByteString,
    /// The requested partitions; null for all.
    #[field(versions = "1-7", nullable = "2+")]
    pub topics: Option<Vec<OffsetFetchRequestTopic>>,
    /// Whether a pending transactional commit causes an error instead of returning the previous offset.
    #[field(versions = "7+")]
    pub require_stable: bool,
}

/// One of [`OffsetFetchRequest::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchRequestGroup {
    /// Id of the group.
    pub group_id: ByteString,
    /// The id of the requesting consumer group member, or null.
    #[field(versions = "9+")]
    pub member_id: Option<ByteString>,
    /// Epoch of the member of a consumer group, -1 for none.
    #[field(versions = "9+", default = "-1")]
    pub member_epoch: i32,
    /// The requested partitions; null for all.
    pub topics: Option<Vec<OffsetFetchRequestTopics>>,
}

/// One of [`OffsetFetchRequestGroup::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchRequestTopics {
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "8-9")]
    pub name: ByteString,
    /// Indexes of the partitions.
    pub partition_indexes: Vec<i32>,
}

/// One of [`OffsetFetchRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchRequestTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// Indexes of the partitions.
    pub partition_indexes: Vec<i32>,
}

/// The committed offsets. Before version 8 in `topics`, from then on in `groups`.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = OffsetFetch, versions = "1-10", flexible = "6+")]
pub struct OffsetFetchResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "3+")]
    pub throttle_time_ms: i32,
    /// The groups.
    #[field(versions = "8+")]
    pub groups: Vec<OffsetFetchResponseGroup>,
    /// The topics.
    #[field(versions = "1-7")]
    pub topics: Vec<OffsetFetchResponseTopic>,
    /// The error code, or 0 on success.
    #[field(versions = "2-7")]
    pub error_code: i16,
}

/// One of [`OffsetFetchResponse::groups`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchResponseGroup {
    /// Id of the group.
    pub group_id: ByteString,
    /// The topics.
    pub topics: Vec<OffsetFetchResponseTopics>,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

/// One of [`OffsetFetchResponseGroup::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchResponseTopics {
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "8-9")]
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OffsetFetchResponsePartitions>,
}

/// One of [`OffsetFetchResponseTopics::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchResponsePartitions {
    /// Index of the partition.
    pub partition_index: i32,
    /// The offset of the next record to consume; -1 when none is committed.
    pub committed_offset: i64,
    /// Leader epoch of the last consumed record, -1 if unknown.
    #[field(default = "-1")]
    pub committed_leader_epoch: i32,
    /// Free text stored with the offset.
    pub metadata: Option<ByteString>,
    /// The error code, or 0 on success.
    pub error_code: i16,
}

/// One of [`OffsetFetchResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchResponseTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<OffsetFetchResponsePartition>,
}

/// One of [`OffsetFetchResponseTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct OffsetFetchResponsePartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The offset of the next record to consume; -1 when none is committed.
    pub committed_offset: i64,
    /// Leader epoch of the last consumed record, -1 if unknown.
    #[field(versions = "5+", default = "-1")]
    pub committed_leader_epoch: i32,
    /// Free text stored with the offset.
    pub metadata: Option<ByteString>,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
