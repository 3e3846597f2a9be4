//! WriteTxnMarkers (27), versions 1-2: writes commit and abort markers to partitions this broker leads.
//!
//! Sent by transaction coordinators, and by `kafka-transactions.sh abort` to end hanging transactions. With transaction
//! version 2, a marker's epoch is higher than that of the transaction's records; otherwise the marker is stale and is
//! rejected (KIP-1228).
//!
//! Unlike in Kafka, a marker's timestamp is the time of the coordinator's decision, which backups rely on.

use goatq_coordinator::txn::wire::WriteTxnMarkersRequest;
use goatq_coordinator_host::txn::markers::MarkerError;
use goatq_metadata::image::AclOperation;
use goatq_protocol::ErrorCode;
use goatq_protocol::message::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    WriteTxnMarkersResponse,
};
use goatq_storage::transaction::{ProducerEpoch, TxnEnd};

use super::RequestContext;
use super::common::join::join_bounded;
use super::common::partition_error::not_hosted_code;

/// First transaction version that bumps the producer epoch on every transaction.
const EPOCH_BUMP_TXN_VERSION: i8 = 2;

pub(crate) async fn handle(cx: &RequestContext, request: WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
    let time_ms = if request.decided_ms < 0 { cx.node.clock.wall_ms() } else { request.decided_ms };
    let topics = request.markers.iter().flat_map(|marker| &marker.topics);
    let entries = request.markers.len() + topics.map(|topic| 1 + topic.partition_indexes.len()).sum::<usize>();
    let markers = join_bounded(entries, request.markers, |marker| write(cx, marker, time_ms, entries)).await;
    WriteTxnMarkersResponse { markers }
}

async fn write(
    cx: &RequestContext,
    marker: WritableTxnMarker,
    time_ms: i64,
    entries: usize,
) -> WritableTxnMarkerResult {
    let end = TxnEnd {
        producer: ProducerEpoch { id: marker.producer_id, epoch: marker.producer_epoch },
        committed: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
        has_later_epoch: marker.transaction_version >= EPOCH_BUMP_TXN_VERSION,
    };
    // Write concurrently. With sequential writes, the sender could time out and retry.
    let topics = join_bounded(entries, marker.topics, async |topic| {
        let write = |index| write_to_partition(cx, &topic.name, index, &end, time_ms);
        let partitions = join_bounded(entries, topic.partition_indexes, write).await;
        WritableTxnMarkerTopicResult { name: topic.name, partitions }
    });
    WritableTxnMarkerResult { producer_id: marker.producer_id, topics: topics.await }
}

async fn write_to_partition(
    cx: &RequestContext,
    topic: &str,
    index: i32,
    end: &TxnEnd,
    time_ms: i64,
) -> WritableTxnMarkerPartitionResult {
    // Brokers have ClusterAction; an operator who aborts a hanging transaction needs only Alter.
    if !cx.may_on_cluster(AclOperation::Alter)
        && let Err(error) = cx.check_cluster(AclOperation::ClusterAction)
    {
        return WritableTxnMarkerPartitionResult { partition_index: index, error_code: error.code() };
    }
    let error = match cx.node.markers.write(topic, index, end, time_ms).await {
        Ok(()) => ErrorCode::None,
        Err(MarkerError::NotLeader) => not_hosted_code(&cx.node.image(), topic, index),
        Err(MarkerError::ProducerFenced) => ErrorCode::InvalidProducerEpoch,
        Err(MarkerError::CoordinatorFenced) => ErrorCode::TransactionCoordinatorFenced,
        Err(MarkerError::Storage) => ErrorCode::KafkaStorageError,
        Err(MarkerError::NotEnoughReplicas) => ErrorCode::NotEnoughReplicas,
        Err(MarkerError::TimedOut) => ErrorCode::RequestTimedOut,
    };
    WritableTxnMarkerPartitionResult { partition_index: index, error_code: error.code() }
}
