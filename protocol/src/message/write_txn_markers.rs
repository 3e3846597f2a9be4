//! WriteTxnMarkers (key 27): writes commit and abort markers to partitions. Sent by transaction coordinators, and by
//! the admin tool that aborts hanging transactions.
//!
//! Version 2 adds the transaction version (KIP-1228).

use bytestring::ByteString;

use crate::wire::Message;

/// Writes markers.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = WriteTxnMarkers, versions = "1-2", flexible = "1+")]
pub struct WriteTxnMarkersRequest {
    /// The markers.
    pub markers: Vec<WritableTxnMarker>,
}

/// One of [`WriteTxnMarkersRequest::markers`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WritableTxnMarker {
    /// Id of the producer.
    pub producer_id: i64,
    /// Epoch of the producer.
    pub producer_epoch: i16,
    /// True to commit, false to abort.
    pub transaction_result: bool,
    /// The partitions, by topic.
    pub topics: Vec<WritableTxnMarkerTopic>,
    /// Leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// The transaction protocol version. From version 2, a marker has a higher epoch than its transaction's records.
    #[field(versions = "2+")]
    pub transaction_version: i8,
}

/// One of [`WritableTxnMarker::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WritableTxnMarkerTopic {
    /// Name of the topic.
    pub name: ByteString,
    /// Indexes of the partitions.
    pub partition_indexes: Vec<i32>,
}

/// The result for each marker.
#[derive(Debug, Clone, PartialEq, Message)]
#[message(key = WriteTxnMarkers, versions = "1-2", flexible = "1+")]
pub struct WriteTxnMarkersResponse {
    /// The markers.
    pub markers: Vec<WritableTxnMarkerResult>,
}

/// One of [`WriteTxnMarkersResponse::markers`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WritableTxnMarkerResult {
    /// Id of the producer.
    pub producer_id: i64,
    /// The topics.
    pub topics: Vec<WritableTxnMarkerTopicResult>,
}

/// One of [`WritableTxnMarkerResult::topics`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WritableTxnMarkerTopicResult {
    /// Name of the topic.
    pub name: ByteString,
    /// The partitions of the topic.
    pub partitions: Vec<WritableTxnMarkerPartitionResult>,
}

/// One of [`WritableTxnMarkerTopicResult::partitions`].
#[derive(Debug, Clone, PartialEq, Message)]
pub struct WritableTxnMarkerPartitionResult {
    /// Index of the partition.
    pub partition_index: i32,
    /// The error code, or 0 on success.
    pub error_code: i16,
}
