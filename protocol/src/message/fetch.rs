//! Fetch (key 1): reads record batches, for consumers and followers.
//!
//! Version 7 adds sessions (KIP-227), 11 racks (KIP-392), 12 the divergence check (KIP-595), 13 topic ids, 15
//! `replica_state`, 16 leader hints (KIP-951), 17 directory ids, and 18 the follower's high watermark (KIP-1166).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::{Message, Records};

/// Reads record batches from partitions.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Fetch, versions = "4-18", flexible = "12+")]
pub struct FetchRequest {
    /// Broker id of a fetching replica, -1 for consumers.
    #[field(versions = "4-14", default = "-1")]
    pub replica_id: i32,
    /// How long the broker may wait for `min_bytes`, ms.
    pub max_wait_ms: i32,
    /// The minimum record bytes to accumulate before responding.
    pub min_bytes: i32,
    /// The maximum record bytes in the response. The first batch is returned even if it is larger.
    #[field(default = "i32::MAX")]
    pub max_bytes: i32,
    /// 0 read_uncommitted, 1 read_committed.
    pub isolation_level: i8,
    /// The fetch session id, or 0 for none.
    #[field(versions = "7+")]
    pub session_id: i32,
    /// The fetch session epoch: 0 to create a session, -1 to fetch without one.
    #[field(versions = "7+", default = "-1")]
    pub session_epoch: i32,
    /// The partitions to fetch; within a session those that are new or changed.
    pub topics: Vec<FetchTopic>,
    /// The partitions to remove from the fetch session.
    #[field(versions = "7+")]
    pub forgotten_topics_data: Vec<ForgottenTopic>,
    /// The consumer's rack, or empty.
    #[field(versions = "11+")]
    pub rack_id: ByteString,
    /// Id of the cluster if the fetcher knows it (Raft only).
    #[field(versions = "12+", tag = 0)]
    pub cluster_id: Option<ByteString>,
    /// The identity of the fetching replica.
    #[field(versions = "15+", tag = 1)]
    pub replica_state: ReplicaState,
}

/// One of [`FetchRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FetchTopic {
    /// Id of the topic, zero if unknown.
    #[field(versions = "13+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "4-12")]
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<FetchPartition>,
}

/// One of [`FetchTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FetchPartition {
    /// Index of the partition.
    pub partition: i32,
    /// The client's current leader epoch, or -1 to skip the check. The broker rejects a mismatch.
    #[field(versions = "9+", default = "-1")]
    pub current_leader_epoch: i32,
    /// The offset to fetch from.
    pub fetch_offset: i64,
    /// Leader epoch of the last record that the fetcher has, -1 to skip the check.
    #[field(versions = "12+", default = "-1")]
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; -1 for consumers.
    #[field(versions = "5+", default = "-1")]
    pub log_start_offset: i64,
    /// The maximum record bytes for this partition.
    pub partition_max_bytes: i32,
    /// Log directory of the fetching replica; zero for consumers.
    #[field(versions = "17+", tag = 0)]
    pub replica_directory_id: Uuid,
    /// The follower's high watermark (KIP-1166). `i64::MAX` disables the early response when the leader's is higher.
    #[field(versions = "18+", tag = 1, default = "i64::MAX")]
    pub high_watermark: i64,
}

/// One of [`FetchRequest::forgotten_topics_data`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ForgottenTopic {
    /// Id of the topic, zero if unknown.
    #[field(versions = "13+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "7-12")]
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<i32>,
}

/// The type of [`FetchRequest::replica_state`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct ReplicaState {
    /// Broker id of a fetching replica, -1 for consumers.
    #[field(default = "-1")]
    pub replica_id: i32,
    /// Broker epoch of the fetching replica, -1 if unknown.
    #[field(default = "-1")]
    pub replica_epoch: i64,
}

/// The record batches.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Fetch, versions = "4-18", flexible = "12+")]
pub struct FetchResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    pub throttle_time_ms: i32,
    /// The top-level error code, or 0 on success.
    #[field(versions = "7+")]
    pub error_code: i16,
    /// Id of the fetch session, 0 for none.
    #[field(versions = "7+")]
    pub session_id: i32,
    /// The results, one per topic or resource.
    pub responses: Vec<FetchableTopicResponse>,
    /// Addresses of the brokers named in `current_leader`.
    #[field(versions = "16+", tag = 0)]
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// One of [`FetchResponse::responses`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct FetchableTopicResponse {
    /// Id of the topic, zero if unknown.
    #[field(versions = "13+")]
    pub topic_id: Uuid,
    /// Name of the topic.
    #[field(versions = "4-12")]
    pub topic: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<PartitionData>,
}

/// One of [`FetchableTopicResponse::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct PartitionData {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The high watermark: the end of the committed records.
    pub high_watermark: i64,
    /// The last stable offset, which bounds read_committed consumers; -1 if unknown.
    #[field(default = "-1")]
    pub last_stable_offset: i64,
    /// The log start offset, or -1 if unknown.
    #[field(versions = "5+", default = "-1")]
    pub log_start_offset: i64,
    /// The aborted transactions that overlap the returned records; null unless the fetch is read_committed.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// A replica that the consumer should fetch from instead, -1 for none.
    #[field(versions = "11+", default = "-1")]
    pub preferred_read_replica: i32,
    /// Record batches.
    pub records: Option<Records>,
    /// Where the fetcher's log diverges from the leader's.
    #[field(versions = "12+", tag = 0)]
    pub diverging_epoch: EpochEndOffset,
    /// The current leader, if the client should switch to it.
    #[field(versions = "12+", tag = 1)]
    pub current_leader: LeaderIdAndEpoch,
    /// The snapshot to fetch instead (Raft only).
    #[field(versions = "12+", tag = 2)]
    pub snapshot_id: SnapshotId,
}

/// One of [`PartitionData::aborted_transactions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct AbortedTransaction {
    /// Id of the producer, -1 for none.
    pub producer_id: i64,
    /// First offset of the aborted transaction.
    pub first_offset: i64,
}

/// The type of [`PartitionData::diverging_epoch`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct EpochEndOffset {
    /// The leader's largest epoch that does not exceed the requested one, or -1 if there is none.
    #[field(default = "-1")]
    pub epoch: i32,
    /// End of the epoch, exclusive; -1 if unknown.
    #[field(default = "-1")]
    pub end_offset: i64,
}

/// The type of [`PartitionData::current_leader`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct LeaderIdAndEpoch {
    /// Broker id of the leader, -1 if unknown.
    #[field(default = "-1")]
    pub leader_id: i32,
    /// Leader epoch, -1 if unknown.
    #[field(default = "-1")]
    pub leader_epoch: i32,
}

/// The type of [`PartitionData::snapshot_id`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct SnapshotId {
    /// End of the snapshot, exclusive.
    #[field(default = "-1")]
    pub end_offset: i64,
    /// Epoch of its last record.
    #[field(default = "-1")]
    pub epoch: i32,
}

/// One of [`FetchResponse::node_endpoints`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct NodeEndpoint {
    /// Id of the node.
    pub node_id: i32,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: i32,
    /// The rack, null for none.
    pub rack: Option<ByteString>,
}
