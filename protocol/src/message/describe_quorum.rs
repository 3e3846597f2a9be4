//! DescribeQuorum (key 55): the state of the metadata quorum (KIP-595).
//!
//! Version 1 adds timestamps (KIP-836). Version 2 adds directory ids, nodes and error messages (KIP-853).

use bytestring::ByteString;

use crate::Uuid;
use crate::wire::Message;

/// Describes the metadata quorum.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeQuorum, versions = "0-2", flexible = "0+")]
pub struct DescribeQuorumRequest {
    /// The topics. Only `__cluster_metadata` is valid.
    pub topics: Vec<DescribeQuorumRequestTopic>,
}

/// One of [`DescribeQuorumRequest::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumRequestTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<DescribeQuorumRequestPartition>,
}

/// One of [`DescribeQuorumRequestTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumRequestPartition {
    /// Index of the partition.
    pub partition_index: i32,
}

/// The state of the metadata quorum.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = DescribeQuorum, versions = "0-2", flexible = "0+")]
pub struct DescribeQuorumResponse {
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "2+", nullable = "2+")]
    pub error_message: Option<ByteString>,
    /// The topics.
    pub topics: Vec<DescribeQuorumTopic>,
    /// The nodes that are voters or observers.
    #[field(versions = "2+")]
    pub nodes: Vec<DescribeQuorumNode>,
}

/// One of [`DescribeQuorumResponse::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumTopic {
    /// Name of the topic.
    pub topic_name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<DescribeQuorumPartition>,
}

/// One of [`DescribeQuorumTopic::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumPartition {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
    /// The error message, or null.
    #[field(versions = "2+", nullable = "2+")]
    pub error_message: Option<ByteString>,
    /// The leader's node id, or -1 if unknown.
    pub leader_id: i32,
    /// The epoch of the leader.
    pub leader_epoch: i32,
    /// The high watermark.
    pub high_watermark: i64,
    /// The voters.
    pub current_voters: Vec<DescribeQuorumReplica>,
    /// The observers, which replicate the log but do not vote.
    pub observers: Vec<DescribeQuorumReplica>,
}

/// One of [`DescribeQuorumPartition::current_voters`] or [`DescribeQuorumPartition::observers`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumReplica {
    /// Id of the node.
    pub replica_id: i32,
    /// The id of the replica's log directory.
    #[field(versions = "2+")]
    pub replica_directory_id: Uuid,
    /// The replica's last known log end offset, or -1 if unknown.
    pub log_end_offset: i64,
    /// When the leader last heard from the replica, in ms on the leader's wall clock; -1 if unknown.
    #[field(versions = "1+", default = "-1")]
    pub last_fetch_timestamp: i64,
    /// When the replica was last caught up, or -1 if unknown.
    #[field(versions = "1+", default = "-1")]
    pub last_caught_up_timestamp: i64,
}

/// One of [`DescribeQuorumResponse::nodes`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumNode {
    /// Id of the node.
    pub node_id: i32,
    /// The node's controller listeners.
    pub listeners: Vec<DescribeQuorumListener>,
}

/// One of [`DescribeQuorumNode::listeners`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct DescribeQuorumListener {
    /// Name of the listener.
    pub name: ByteString,
    /// Host name or address.
    pub host: ByteString,
    /// TCP port.
    pub port: u16,
}
