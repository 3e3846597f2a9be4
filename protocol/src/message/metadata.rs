//! Metadata (key 3): the cluster's brokers, topics and partition leaders.
//!
//! Version 8 adds authorized operations, 10 topic ids, 12 lookup by topic id, and 13 a top-level error code (KIP-1102).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Requests broker and topic metadata.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Metadata, versions = "0-13", flexible = "9+")]
pub struct MetadataRequest {
    /// The requested topics; null for all. In version 0, an empty list means all.
    #[field(nullable = "1+")]
    pub topics: Option<Vec<MetadataRequestTopic>>,
    /// Whether a topic that does not exist may be created.
    #[field(versions = "4+", default = "true")]
    pub allow_auto_topic_creation: bool,
    /// Whether to include the authorized operations on the cluster.
    #[field(versions = "8-10")]
    pub include_cluster_authorized_operations: bool,
    /// Whether to include the authorized operations on each topic.
    #[field(versions = "8+")]
    pub include_topic_authorized_operations: bool,
}

/// One of [`MetadataRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MetadataRequestTopic {
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Name of the topic; null when `topic_id` is given.
    #[field(nullable = "10+")]
    pub name: Option<ByteString>,
}

/// The brokers and topics.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = Metadata, versions = "0-13", flexible = "9+")]
pub struct MetadataResponse {
    /// How long the client is throttled for exceeding a quota, in ms.
    #[field(versions = "3+")]
    pub throttle_time_ms: i32,
    /// The brokers of the cluster.
    pub brokers: Vec<MetadataResponseBroker>,
    /// Id of the cluster.
    #[field(versions = "2+")]
    pub cluster_id: Option<ByteString>,
    /// A broker to send administrative requests to, -1 if none is known.
    #[field(versions = "1+", default = "-1")]
    pub controller_id: i32,
    /// The topics.
    pub topics: Vec<MetadataResponseTopic>,
    /// The top-level error code, or 0 on success.
    #[field(versions = "13+")]
    pub error_code: i16,
    /// A bit field of the authorized operations on the cluster; `i32::MIN` if not requested.
    #[field(versions = "8-10", default = "i32::MIN")]
    pub cluster_authorized_operations: i32,
}

/// One of [`MetadataResponse::brokers`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MetadataResponseBroker {
    /// Id of the node.
    pub node_id: i32,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: i32,
    /// The rack, null for none.
    #[field(versions = "1+")]
    pub rack: Option<ByteString>,
}

/// One of [`MetadataResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MetadataResponseTopic {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Name of the topic; null if the requested topic id is unknown.
    #[field(nullable = "12+")]
    pub name: Option<ByteString>,
    /// Id of the topic, zero if unknown.
    #[field(versions = "10+")]
    pub topic_id: Uuid,
    /// Whether the topic is internal.
    #[field(versions = "1+")]
    pub is_internal: bool,
    /// The partitions of the topic.
    pub partitions: Vec<MetadataResponsePartition>,
    /// A bit field of the authorized operations on the topic; `i32::MIN` if not requested.
    #[field(versions = "8+", default = "i32::MIN")]
    pub topic_authorized_operations: i32,
}

/// One of [`MetadataResponseTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct MetadataResponsePartition {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// Index of the partition.
    pub partition_index: i32,
    /// Broker id of the leader, -1 if unknown.
    pub leader_id: i32,
    /// Leader epoch, -1 if unknown.
    #[field(versions = "7+", default = "-1")]
    pub leader_epoch: i32,
    /// All replicas, the preferred leader first.
    pub replica_nodes: Vec<i32>,
    /// The in-sync replicas.
    pub isr_nodes: Vec<i32>,
    /// The offline replicas.
    #[field(versions = "5+")]
    pub offline_replicas: Vec<i32>,
}
