//! Partition lookup, and the mapping from partition errors to Kafka error codes.

use std::sync::Arc;

use bytestring::ByteString;
use goatq_metadata::image::MetadataImage;
use goatq_partition::queue::{OpenTransaction, QueueFull};
use goatq_partition::validate::RefusalKind;
use goatq_partition::{AppendError, CommitError, LeaderError, Partition, PartitionReadError, ReusedSequence};
use goatq_protocol::ErrorCode;
use goatq_protocol::message::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use goatq_runtime::resources::Exhausted;
use goatq_storage::error::AppendError as LogAppendError;

use crate::RequestContext;

/// Returns whether the topic is internal. Clients can neither produce to these nor delete records from them.
pub(crate) fn is_internal(topic: &str) -> bool {
    goatq_partition::is_internal(topic)
}

/// The message of the `POLICY_VIOLATION` that a change to a mirrored topic gets.
pub(crate) const MIRRORED: &str =
    "The topic is a read-only mirror until `goatq mirror promote` makes it writable, or its restore finishes.";

/// Returns whether the topic is mirrored and not promoted.
pub(crate) fn is_mirrored(image: &MetadataImage, topic: &str) -> bool {
    image.topics.id_of(topic).is_some_and(|id| image.topics.mirrors().is_read_only(id))
}

/// Returns the error code for a partition this broker does not host, depending on whether it exists in the metadata.
pub(crate) fn not_hosted_code(image: &MetadataImage, topic: &str, index: i32) -> ErrorCode {
    match image.topics.by_name(topic).and_then(|topic| topic.partition(index)) {
        Some(_) => ErrorCode::NotLeaderOrFollower,
        None => ErrorCode::UnknownTopicOrPartition,
    }
}

/// Returns the partition if this broker is its leader and the client's leader epoch (-1 for none) is current.
pub(crate) fn find_leader_partition(
    cx: &RequestContext,
    topic: &str,
    index: i32,
    client_epoch: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    let partition = find_replica(cx, topic, index, client_epoch)?;
    partition.check_leader(client_epoch).map_err(leader_code)?;
    Ok(partition)
}

/// Returns the partition if this broker hosts a replica and the client's leader epoch (-1 for none) is current.
pub(crate) fn find_replica(
    cx: &RequestContext,
    topic: &str,
    index: i32,
    client_epoch: i32,
) -> Result<Arc<Partition>, ErrorCode> {
    let Some(partition) = cx.node.partitions.get(topic, index) else {
        return Err(not_hosted_code(&cx.node.image(), topic, index));
    };
    partition.check_replica(client_epoch).map_err(leader_code)?;
    Ok(partition)
}

/// Maps a [`LeaderError`] to its error code.
pub(crate) fn leader_code(error: LeaderError) -> ErrorCode {
    match error {
        LeaderError::NotLeader => ErrorCode::NotLeaderOrFollower,
        LeaderError::Fenced => ErrorCode::FencedLeaderEpoch,
        LeaderError::UnknownEpoch => ErrorCode::UnknownLeaderEpoch,
        LeaderError::Storage => ErrorCode::KafkaStorageError,
    }
}

/// Maps a [`PartitionReadError`] to its error code.
pub(crate) fn read_code(error: &PartitionReadError) -> ErrorCode {
    match error {
        PartitionReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        PartitionReadError::Corrupt { .. } => ErrorCode::CorruptMessage,
        PartitionReadError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}

/// Maps a read error to its error code and reports any corruption. Corruption that can be repaired from another replica
/// gets a retriable code.
pub(crate) fn report_read_error(partition: &Partition, error: &PartitionReadError) -> ErrorCode {
    match error {
        PartitionReadError::Corrupt { segment, .. } if partition.report_corruption(*segment) => {
            ErrorCode::KafkaStorageError
        }
        // The replica has left this node since the request began.
        _ if partition.log_end_gate().is_closed() && !partition.is_failed() => ErrorCode::NotLeaderOrFollower,
        error => read_code(error),
    }
}

/// Maps a [`CommitError`] to its error code.
pub(crate) fn commit_code(error: CommitError) -> ErrorCode {
    match error {
        CommitError::NotLeader => ErrorCode::NotLeaderOrFollower,
        CommitError::Storage => ErrorCode::KafkaStorageError,
    }
}

/// Maps an [`AppendError`] to its error code.
pub(crate) fn append_code(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
        AppendError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
        AppendError::NotInTransaction { .. } => ErrorCode::InvalidTxnState,
        AppendError::Refused(refusal) => match refusal.kind {
            RefusalKind::Corrupt => ErrorCode::CorruptMessage,
            RefusalKind::Invalid | RefusalKind::Magic => ErrorCode::InvalidRecord,
            RefusalKind::Compression => ErrorCode::UnsupportedCompressionType,
            RefusalKind::TooLarge | RefusalKind::TakesLong => ErrorCode::MessageTooLarge,
            RefusalKind::Timestamp => ErrorCode::InvalidTimestamp,
        },
        AppendError::Log(error) => match error {
            LogAppendError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            LogAppendError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            LogAppendError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
            LogAppendError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
            LogAppendError::TooLarge { .. } => ErrorCode::RecordListTooLarge,
            LogAppendError::Malformed(_) => ErrorCode::InvalidRecord,
            LogAppendError::Closed => ErrorCode::NotLeaderOrFollower,
            // As for a concurrent transaction: every producer retries this code.
            LogAppendError::Io(error)
                if error.get_ref().is_some_and(|cause| cause.is::<OpenTransaction>() || cause.is::<Exhausted>()) =>
            {
                ErrorCode::NotEnoughReplicas
            }
            // After this code, both librdkafka and Java bump their epoch and continue.
            LogAppendError::Io(error) if error.get_ref().is_some_and(|cause| cause.is::<ReusedSequence>()) => {
                ErrorCode::UnknownProducerId
            }
            // Not retriable, so that the application gets the reason and not a timeout.
            LogAppendError::Io(error) if error.get_ref().is_some_and(|cause| cause.is::<QueueFull>()) => {
                ErrorCode::PolicyViolation
            }
            // Retriable, including in the Java client: disk space may be freed, or leadership may move.
            LogAppendError::OutOfSpace | LogAppendError::Behind | LogAppendError::Poisoned | LogAppendError::Io(_) => {
                ErrorCode::KafkaStorageError
            }
            LogAppendError::UnexpectedOffset { .. } => ErrorCode::UnknownServerError,
        },
    }
}

/// Returns the partition leader's id, epoch and endpoint on the client's listener (KIP-951).
pub(crate) fn leader_hint(cx: &RequestContext, topic: &str, index: i32) -> Option<LeaderHint> {
    let image = cx.node.image();
    let partition = image.topics.by_name(topic)?.partition(index)?;
    let broker = image.brokers.get(partition.leader).filter(|broker| !broker.fenced)?;
    let endpoint = broker.endpoint(&cx.connection.listener)?;
    Some(LeaderHint {
        leader_id: partition.leader,
        leader_epoch: partition.leader_epoch,
        host: endpoint.host.clone(),
        port: i32::from(endpoint.port),
        rack: broker.rack.clone(),
    })
}

/// See [`leader_hint`].
pub(crate) struct LeaderHint {
    pub(crate) leader_id: i32,
    pub(crate) leader_epoch: i32,
    pub(crate) host: ByteString,
    pub(crate) port: i32,
    pub(crate) rack: Option<ByteString>,
}

impl LeaderHint {
    /// Converts the hint for a fetch response, adding the leader to `endpoints` unless it is already listed.
    pub(crate) fn into_current_leader(self, endpoints: &mut Vec<NodeEndpoint>) -> LeaderIdAndEpoch {
        if endpoints.iter().all(|endpoint| endpoint.node_id != self.leader_id) {
            endpoints.push(NodeEndpoint { node_id: self.leader_id, host: self.host, port: self.port, rack: self.rack });
        }
        LeaderIdAndEpoch { leader_id: self.leader_id, leader_epoch: self.leader_epoch }
    }
}
